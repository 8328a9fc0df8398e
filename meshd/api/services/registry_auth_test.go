package services_test

import (
	"encoding/base64"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/engine/enginetest"
	"github.com/meshd/meshd/orchestrator/store"
)

// TestRegistryAuthEncodings checks that credentials in any variant of base64 reach the store and the engine in
// the variant that engines read.
func TestRegistryAuthEncodings(t *testing.T) {
	r := apitest.New(t)
	credentials := []byte(`{"username":"ÿÿÿÿ"}`)
	want := base64.URLEncoding.EncodeToString(credentials)
	if base64.StdEncoding.EncodeToString(credentials) == want || base64.RawURLEncoding.EncodeToString(credentials) == want {
		t.Fatal("the encodings do not differ for these credentials")
	}
	for name, encoding := range map[string]*base64.Encoding{
		"standard": base64.StdEncoding, "standard-without-padding": base64.RawStdEncoding,
		"url": base64.URLEncoding, "url-without-padding": base64.RawURLEncoding,
	} {
		text := encoding.EncodeToString(credentials)
		r.Do("POST", "/services/create", `{"Name":"`+name+`","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`, "X-Registry-Auth", text).Want(201, "")
		r.Control.Store().View(func(v *store.View) {
			if got := v.Spec(v.ServiceByName(name).ID, 1).RegistryAuth; got != want {
				t.Errorf("%s: stored %s, want %s", name, got, want)
			}
		})
		for _, header := range enginetest.CredentialHeaders {
			r.Do("POST", "/echo/pull", nil, header, text).Want(201, header+"="+want)
		}
	}
	r.Do("POST", "/echo/pull", nil, "X-Registry-Auth", "!").Want(201, "X-Registry-Auth=!") // left to the engine
}
