package rpc

import (
	"net/http"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
)

func TestErrorThatIsCutOffCanBeRetried(t *testing.T) {
	r := newRig(t)
	r.server.Handle("/cut", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		w.WriteHeader(http.StatusRequestTimeout)
		_, _ = w.Write([]byte("{")) // the client's result shows a failure
	}, certs.RoleManager)
	if err := r.manager.Call(t.Context(), r.addr, "/cut", nil, nil); !errdefs.IsUnavailable(err) {
		t.Errorf("got %v, want an error of the class unavailable", err)
	}
}
