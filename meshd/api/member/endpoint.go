package member

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// Request is a request to an endpoint.
type Request struct {
	*http.Request
	// Control is nil if the endpoint does not need a manager.
	Control Control
	// Writer is for the headers of the response.
	Writer http.ResponseWriter
}

// ID returns the segment of the path that matches the endpoint's "*".
func (r Request) ID() string { return r.PathValue("id") }

// Handle returns the route of an endpoint. It decodes the body for h, and sends the result.
func Handle[In, Out any](n Node, e endpoint.Endpoint[In, Out], h func(Request, In) (Out, error)) wire.Route {
	return HandleRaw(n, e.Spec, func(w http.ResponseWriter, r *http.Request, c Control) error {
		var in In
		if _, none := any(in).(endpoint.None); !none {
			if err := wire.DecodeBody(w, r, &in); err != nil {
				return err
			}
		}
		out, err := h(Request{r, c, w}, in)
		if err != nil {
			return err
		}
		if _, none := any(out).(endpoint.None); none {
			w.WriteHeader(e.Status)
		} else {
			wire.Reply(w, e.Status, out)
		}
		return nil
	})
}

// HandleList is like Handle for a list, which may be long. An empty list is sent as [], never as null.
func HandleList[T any](n Node, e endpoint.Endpoint[endpoint.None, []T], h func(Request) ([]T, error)) wire.Route {
	return HandleRaw(n, e.Spec, func(w http.ResponseWriter, r *http.Request, c Control) error {
		all, err := h(Request{r, c, w})
		if err == nil {
			wire.ReplyList(w, all)
		}
		return err
	})
}

// HandleRaw returns the route of an endpoint whose handler reads and writes the bodies itself, as for a stream.
func HandleRaw(n Node, e endpoint.Spec, h ManagerHandler) wire.Route {
	serve := func(w http.ResponseWriter, r *http.Request) error { return h(w, r, nil) }
	switch e.Mode {
	case endpoint.Manager:
		serve = OnManager(n, h)
	case endpoint.Unlimited:
		serve = Streaming(n, h)
	case endpoint.Unsynced:
		serve = Unsynced(n, h)
	case endpoint.Local, endpoint.PerNode, endpoint.Forwarded:
	}
	route := wire.NewRoute(e.Method, e.Path, serve, e.Right)
	route.Endpoint = e
	return route
}

// AskNode returns a function that calls a PerNode or Forwarded endpoint of a node, for rpc.AskAll.
func AskNode[Out any](c Control, e endpoint.Endpoint[endpoint.None, Out]) func(context.Context, *store.Node) (Out, error) {
	return tunnel.Ask[Out](c.Nodes(), e.Path)
}
