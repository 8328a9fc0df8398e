package sso

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
)

func FuzzToken(f *testing.F) {
	f.Add(`{"iss":"i","aud":"c","email":"a\n@b.c","email_verified":true}`)
	f.Add(`{"iss":"i","aud":["c"],"email":"A@B.c","email_verified":"true","sub":{}}`)
	f.Add(`null`)
	trust := &store.Trust{Name: "t", Issuer: "i", Claims: map[string][]string{"email": {"*@b.c"}}}
	f.Fuzz(func(t *testing.T, payload string) {
		token, err := parse("." + base64.RawURLEncoding.EncodeToString([]byte(payload)))
		if err != nil {
			return
		}
		if _, err := token.Match([]*store.Trust{trust}, "c"); err == nil && !strings.HasSuffix(strings.ToLower(token.text("email")), "@b.c") {
			t.Error("another domain is accepted")
		}
		if name := token.User(trust); strings.ContainsAny(name, "\n\x1b '") {
			t.Errorf("the name %q is not plain", name)
		}
	})
}

func TestSecure(t *testing.T) {
	for address, want := range map[string]bool{
		"https://a.example/b": true, "http://[::1]:1": true, "http://a.example": false, "https://u:p@a.example": false, "file://localhost/a": false, "": false,
	} {
		if secure(address) != want {
			t.Errorf("secure(%q) is not %v", address, want)
		}
	}
}
