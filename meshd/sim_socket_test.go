package meshd

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs/pkg/errhttp"
	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/agent"
)

// simSocket is the engine's socket behind the API of the node on which the operator is logged in.
//
// Virtual time stands still while a goroutine waits for a real socket. So the server runs outside of synctest's bubble, whose channels
// it must not use, and keeps no connection open.
type simSocket struct {
	path string
	host atomic.Pointer[simHost]
}

func newSimSocket(t *testing.T) *simSocket {
	s := &simSocket{path: filepath.Join(t.TempDir(), "sock")}
	l, err := net.Listen("unix", s.path)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: s}
	server.SetKeepAlivesEnabled(false)
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return s
}

var versionPrefix = regexp.MustCompile(`^/v[0-9.]+`)

func (s *simSocket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h, path := s.host.Load(), versionPrefix.ReplaceAllString(r.URL.Path, "")
	var out any
	var err error
	switch name := strings.TrimPrefix(path, "/volumes/"); {
	case path == "/version":
		out = map[string]string{"ApiVersion": "1.52"}
	case path == "/volumes":
		var list volume.ListResponse
		h.locked(func() {
			for _, name := range h.names() {
				if v, err := h.InspectVolume(r.Context(), name); err == nil && (!strings.Contains(r.URL.RawQuery, "dangling") || !h.usedLocked(name)) {
					list.Volumes = append(list.Volumes, v)
				}
			}
		})
		out = list
	case name == "prune":
		out = volume.PruneReport{VolumesDeleted: h.pruneVolumes()}
	case r.Method == http.MethodDelete:
		err = h.removeUnused(name)
	default:
		out, err = h.InspectVolume(r.Context(), name)
	}
	switch {
	case err != nil:
		wire.Reply(w, errhttp.ToHTTP(err), map[string]string{"message": err.Error()})
	case out == nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		wire.Reply(w, http.StatusOK, out)
	}
}

// simCustodian is the custodian of a node without anonymous volumes.
type simCustodian struct{ *agent.Agent }

// ProtectedVolumes implements engine.Custodian.
func (c simCustodian) ProtectedVolumes(ctx context.Context, _ bool) ([]string, error) {
	return c.Agent.ProtectedVolumes(ctx)
}

func (simCustodian) DirectoryUser(context.Context, string) string { return "" }
