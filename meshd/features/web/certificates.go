package web

import (
	"errors"
	"net/http"
	"os"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/routing"
)

const textNoProxy = "the HTTP proxy is not running: it starts when a service has the label mesh.http.host"

// command returns the handler that passes a command to this node's proxy. Without a proxy, it fails before it reads the body.
func (h handlers) command(name string) member.ManagerHandler {
	return func(w http.ResponseWriter, r *http.Request, _ member.Control) error {
		if h.proxy == nil {
			return fault.New(http.StatusNotImplemented, "this daemon serves no HTTP by host name")
		}
		var args routing.Arguments
		if err := wire.DecodeBody(w, r, &args); err != nil {
			return err
		}
		out, err := h.proxy.Command(r.Context(), name, args)
		if errors.Is(err, os.ErrNotExist) {
			return fault.New(http.StatusNotFound, textNoProxy)
		}
		if err != nil {
			return fault.New(http.StatusConflict, "%v", err)
		}
		wire.ReplyList(w, out)
		return nil
	}
}
