package sso

import (
	"encoding/base64"
	"maps"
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
		if _, err := token.Match([]*store.Trust{trust}, "c"); err == nil &&
			!(token.verified() && strings.HasSuffix(strings.ToLower(token.text("email")), "@b.c")) {
			t.Error("another domain or an unverified address is accepted")
		}
		if name := token.User(trust); strings.ContainsAny(name, "\n\x1b '") {
			t.Errorf("the name %q is not plain", name)
		}
	})
}

func TestAddresses(t *testing.T) {
	type rules = map[string][]string
	domain, unverified := rules{"email": {"*@example.com"}}, rules{"email": {"*@example.com"}, "email_verified": {"true", "false"}}
	for _, c := range []struct {
		issuer  string
		rules   rules
		claims  claims
		refused string
	}{
		{google, domain, claims{"hd": "Example.com"}, ""},
		{google, domain, claims{}, "hd"},
		{google, domain, claims{"hd": "example.org"}, "hd"},
		{google, unverified, claims{}, "hd"},
		{google, rules{"email": {"*@example.com"}, "hd": {"example.org"}}, claims{"hd": "example.org"}, ""},
		{google, rules{"email": {"*@example.com"}, "hd": {"*"}}, claims{}, "hd"},
		{google, rules{"email": {"*@example.com", "Ada@example.com"}}, claims{}, ""},
		{google, rules{"email": {"*@example.com", "bob@example.com"}}, claims{}, "hd"},
		{google, rules{"email": {"ada*@gmail.com"}}, claims{"email": "ada@gmail.com"}, ""},
		{"other", domain, claims{}, ""},
		{"other", domain, claims{"email_verified": nil}, "email_verified"},
		{"other", domain, claims{"email_verified": nil, "xms_edov": true}, ""},
		{"other", domain, claims{"email_verified": false, "xms_edov": true}, "email_verified"},
		{"other", unverified, claims{"email_verified": nil}, ""},
		{"other", rules{"email": {"*@example.com"}, "email_verified": {"*"}}, claims{"email_verified": false}, "email_verified"},
	} {
		token := Token{Issuer: c.issuer, claims: claims{"aud": "c", "email": "ada@example.com", "email_verified": true}}
		maps.Copy(token.claims, c.claims)
		if got, _ := token.mismatch(&store.Trust{Claims: c.rules}, "c"); got != c.refused {
			t.Errorf("%s, %v, %v: refused the claim %q, want %q", c.issuer, c.rules, c.claims, got, c.refused)
		}
	}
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
