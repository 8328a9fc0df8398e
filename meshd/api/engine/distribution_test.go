package engine_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/wire"
)

// A stack waits only once for a registry that is unreachable.
func TestUnreachableRegistry(t *testing.T) {
	r := apitest.New(t)
	r.Engine.Images = map[string]bool{"a/b:1": true, "c": true, "host:5000/c": true}
	r.Engine.Registry = func(w http.ResponseWriter) {
		time.Sleep(2100 * time.Millisecond)
		wire.Reply(w, http.StatusInternalServerError, map[string]string{"message": "dial tcp: i/o timeout"})
	}
	r.Do("GET", "/v1.51/distribution/a/b:1/json", nil).Want(200, "sha256:1") // the local image
	r.Engine.Registry = func(w http.ResponseWriter) {
		wire.Reply(w, http.StatusOK, map[string]any{"Descriptor": map[string]any{"digest": "sha256:2"}})
	}
	r.Do("GET", "/distribution/host:5000/c/json", nil).Want(200, "sha256:2")
	r.Do("GET", "/distribution/c/json", nil).Want(503, "i/o timeout")
	// An image that the engine lacks needs the registry anyway. The response shows that it is back.
	r.Do("GET", "/distribution/d/json", nil).Want(200, "sha256:2")
	r.Do("GET", "/distribution/c/json", nil).Want(200, "sha256:2")
}
