package images

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The layers begin directly after the JSON, whatever their first bytes are.
func FuzzReadUpload(f *testing.F) {
	const head = `{"Offer":{"Documents":["e30="]}}`
	for _, seed := range []string{head, head + "\n {}", head + strings.Repeat("layer", 999), "{}", "null", head[:9]} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		u, rest, err := readUpload(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(body)))
		if err != nil {
			if bytes.HasPrefix(body, []byte(head)) {
				t.Fatal(err)
			}
			return
		}
		layers, _ := io.ReadAll(rest)
		before, ok := bytes.CutSuffix(body, layers)
		if !ok || !json.Valid(before) || !bytes.HasSuffix(before, []byte("}")) || len(u.Offer.Documents) == 0 {
			t.Errorf("%q is read as %v and %q", body, u, layers)
		}
	})
}
