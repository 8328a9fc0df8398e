package compose

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// host carries out the calls on a node. It is implemented by package takeover.
type host interface {
	Image(context.Context, composeapi.ImageRequest) (composeapi.Image, error)
	Adopt(context.Context, composeapi.Adoption) ([]string, error)
	Inventory(context.Context, composeapi.InventoryRequest) (composeapi.Inventory, error)
	Check(context.Context, composeapi.Move) error
	Take(context.Context, composeapi.Move) error
	Finish(context.Context, composeapi.Move) error
	Return(context.Context, composeapi.Move) error
}

// callTimeout limits a call on a node. It does not end with its client, so that no step stays half done.
const callTimeout = time.Hour

// result is the response of a node. Its header comes first, because containers may need minutes to stop.
type result[Out any] struct {
	Value Out
	Error string
}

// registerCalls adds the handlers for the calls of managers.
func registerCalls(calls *http.ServeMux, h host) {
	serve(calls, composeapi.Adopt.Path, h.Adopt)
	serve(calls, composeapi.Inventories.Path, h.Inventory)
	steps := map[string]func(context.Context, composeapi.Move) error{
		composeapi.Check.Path: h.Check, composeapi.Take.Path: h.Take, composeapi.Finish.Path: h.Finish, composeapi.Return.Path: h.Return,
	}
	for path, step := range steps {
		serve(calls, path, func(ctx context.Context, m composeapi.Move) (done composeapi.Done, _ error) {
			return done, step(ctx, m)
		})
	}
}

func serve[In, Out any](calls *http.ServeMux, path string, do func(context.Context, In) (Out, error)) {
	calls.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), callTimeout)
		defer cancel()
		var in In
		var out result[Out]
		err := cmp.Or(rpc.Read(r, &in), http.NewResponseController(w).Flush())
		if err == nil {
			out.Value, err = do(ctx, in)
		}
		if err != nil {
			out.Error = err.Error()
		}
		_ = json.NewEncoder(w).Encode(out) // fails only if the manager has disconnected
	})
}

// call sends a request to a node, which may be nil.
func call[Out any](ctx context.Context, c member.Control, n *store.Node, path string, in any) (none Out, _ error) {
	if !placement.Reached(n) {
		return none, tunnel.ErrDown
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.ID+path, bytes.NewReader(wire.Encoded(in)))
	if err != nil {
		return none, err
	}
	res, err := c.Nodes().RoundTrip(req)
	if err != nil {
		return none, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return none, tunnel.StatusError(res)
	}
	var out result[Out]
	if err = json.NewDecoder(io.LimitReader(res.Body, wire.MaxBody)).Decode(&out); out.Error != "" {
		err = errors.New(protocol.Printable(out.Error))
	}
	return out.Value, err
}
