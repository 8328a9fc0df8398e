package httpproxy

import (
	"errors"
	"net/http"
	"os"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/web"
)

const textNoProxy = "the HTTP proxy is not running: it starts when a service has the label mesh.http.host"

// certificateRoute returns the route that passes a command to this node's proxy.
func (h *Handlers) certificateRoute(command string) wire.Route {
	run := func(w http.ResponseWriter, r *http.Request) error {
		if h.HTTPCommand == nil {
			return fault.New(http.StatusNotImplemented, "this daemon serves no HTTP by host name")
		}
		var args web.Arguments
		if err := wire.DecodeBody(w, r, &args); err != nil {
			return err
		}
		out, err := h.HTTPCommand(r.Context(), command, args)
		if errors.Is(err, os.ErrNotExist) {
			return fault.New(http.StatusNotFound, textNoProxy)
		}
		if err != nil {
			return fault.New(http.StatusConflict, "%v", err)
		}
		wire.ReplyList(w, out)
		return nil
	}
	handler := member.Streaming(h.Node, func(w http.ResponseWriter, r *http.Request, _ member.Control) error { return run(w, r) })
	if command == web.Renew { // it needs a node whose ports are free, which may be only a worker
		handler = run
	}
	return wire.NewRoute(http.MethodPost, "/mesh/http/"+command, handler, access.Administer)
}
