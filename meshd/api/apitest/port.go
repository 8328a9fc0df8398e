package apitest

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/access"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
)

// OpenPort returns a new port for users on 127.0.0.1. Its certificate also has the names.
func (r *Rig) OpenPort(names ...string) string {
	r.T.Helper()
	p := &access.Port{Host: "127.0.0.1", Serve: r.Server.Serve, Open: func(uint16) error { return nil }, Log: slog.New(slog.DiscardHandler)}
	detach, node := p.Attach(r.Control, "node1id"), httptest.NewServer(p)
	r.T.Cleanup(func() { node.Close(); detach(); p.Wait() })
	r.Control.Tunnels = membertest.Tunnels{"node1id": node.Listener.Addr().String()}
	_, port, _ := net.SplitHostPort(certificatestest.FreeAddress(r.T))
	r.Do(http.MethodPost, accessapi.SetAPI.Path, accessapi.UpdateAPI{Listen: &port, Names: &names}).Want(http.StatusOK, "")
	return port
}
