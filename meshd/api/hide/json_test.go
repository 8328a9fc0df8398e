package hide

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/label/redact"
)

// FuzzJSON compares the filter with hiding the values before they are encoded, for writes of any size.
func FuzzJSON(f *testing.F) {
	for i, text := range []string{"", "plain", "https://me:sesame@host", `"}}{\`, "a&token=sesame\n", `":`} {
		f.Add(text, uint8(i))
		f.Add(text, uint8(255))
	}
	f.Fuzz(func(t *testing.T, text string, size uint8) {
		text = string([]rune(text))
		type object = map[string]any
		encode := func(private, variable, other string) []byte {
			spec := object{
				"Labels": object{"a": other, "Env": other, "mesh.http.users": private}, "Env": []string{variable}, "Args": []string{other, other},
				"Mounts":     []any{object{}, object{"Options": object{"o": private, "type": text}}},
				"DriverOpts": object{"x": private}, "Options": []string{other}, "Index": 9007199254740993,
			}
			out, _ := json.Marshal([]any{spec, object{"PreviousSpec": spec}})
			return out
		}
		var got bytes.Buffer
		w := JSON(&got, access.User{Role: access.Viewer})
		for part := range slices.Chunk(encode(text, text, text), int(size)+1) {
			w.Write(part)
		}
		if want := encode(redact.Option("o", text), redact.Variable(text), redact.Text(text)); !bytes.Equal(got.Bytes(), want) {
			t.Errorf("got %s, want %s", &got, want)
		}
	})
}
