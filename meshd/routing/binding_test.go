package routing

import (
	"encoding/base64"
	"testing"
)

func FuzzParseBinding(f *testing.F) {
	for text, want := range map[string]Binding{
		`{"key_id": "id", "hmac_key": "-_8"}`:  {"id", "-_8"},
		`{"key_id": "id", "hmac_key": "+/8="}`: {"id", "-_8"},
		`{"key_id": "id", "hmac_key": "a b"}`:  {},
		`{"key_id": "id"}`:                     {},
		`{"hmac_key": "-_8"}`:                  {},
		`id:-_8`:                               {},
	} {
		if got, err := ParseBinding("eab", []byte(text)); got != want || (err != nil) != (want == Binding{}) {
			f.Errorf("%s: %v, %v, want %v", text, got, err, want)
		}
		f.Add([]byte(text))
	}
	_, noJSON := ParseBinding("eab", nil)
	_, noKey := ParseBinding("eab", []byte(`{"key_id": "other"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		b, err := ParseBinding("eab", text)
		if err != nil && err.Error() != noJSON.Error() && err.Error() != noKey.Error() {
			t.Errorf("the error depends on the secret's text: %v", err)
		}
		if _, err := base64.RawURLEncoding.DecodeString(b.Key); err != nil {
			t.Errorf("accepted key %q: %v", b.Key, err)
		}
	})
}
