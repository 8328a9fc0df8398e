package api_test

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/wire"
)

func TestNewerEngineSetsTheVersion(t *testing.T) {
	r := apitest.New(t)
	r.Engine.Version = wire.V(1, 60)
	r.Do("GET", "/v1.60/services", nil).Want(200, "[]") // a client that does not ask first
	if got := r.Do("HEAD", "/_ping", nil).Header.Get("Api-Version"); got != "1.60" {
		t.Errorf("meshd offers %s, want 1.60", got)
	}
	r.Do("GET", "/version", nil).Want(200, `"ApiVersion":"1.60"`)
	r.Do("POST", "/v1.60.0/echo/x", "").Want(201, "POST /v1.60/echo/x")
	r.Do("GET", "/v1.61/services", nil).Want(400, "Maximum supported API version is 1.60")

	r.Engine.Version = wire.V(1, 61) // an upgrade must not open a way past the guards
	r.Do("POST", "/v1.61/containers/prune", nil).Want(200, `"Spared":["mesh.`)
}

func TestUnknownFieldsWarn(t *testing.T) {
	r := apitest.New(t)
	created := r.Do("POST", "/services/create", `{"Name":"web","Empty":{"a":0,"b":[]},"Labels":{"Any":"x"},
		"TaskTemplate":{"containerspec":{"Image":"app","Mounts":[{"Type":"tmpfs","Target":"/a","Sparkle\n":true}]}}}`)
	got := apitest.Decode[struct{ Warnings []string }](created.Want(201, "")).Warnings
	if text := strings.Join(got, ";"); strings.Count(text, "is ignored") != 1 || !strings.Contains(text, "containerspec.Mounts.Sparkle") {
		t.Errorf("warnings: %q, want one about Sparkle", got)
	}
	r.Do("POST", "/networks/create", `{"Name":"a","Driver":"overlay","CheckDuplicate":true}`).Want(201, `"Warning":""`)
	r.Do("POST", "/networks/create", `{"Name":"b","Driver":"overlay","Sparkle":1}`).Want(201, "Sparkle is ignored")
	secret := r.Do("POST", "/secrets/create", `{"Name":"c","Data":"eA==","Sparkle":1}`).Want(201, "")
	if header := secret.Header.Get("Warning"); !strings.Contains(header, "Sparkle is ignored") {
		t.Errorf("the header Warning is %q", header)
	}
}
