package projects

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
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/project"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// Host carries out the calls on a node. It is implemented by package takeover.
type Host interface {
	Image(context.Context, project.ImageRequest) (project.Image, error)
	Adopt(context.Context, project.Adoption) ([]string, error)
	Survey(context.Context, project.SurveyRequest) (project.Survey, error)
	Check(context.Context, project.Move) error
	Take(context.Context, project.Move) error
	Finish(context.Context, project.Move) error
	Return(context.Context, project.Move) error
}

// callTimeout limits a call on a node. It does not end with its client, so that no step stays half done.
const callTimeout = time.Hour

// result is the response of a node. Its header comes first, because containers may need minutes to stop.
type result[Out any] struct {
	Value Out
	Error string
}

// Register adds the handlers for the calls of managers.
func Register(calls *http.ServeMux, h Host) {
	serve(calls, project.CallAdopt, h.Adopt)
	serve(calls, project.CallSurvey, h.Survey)
	steps := map[string]func(context.Context, project.Move) error{
		project.CallCheck: h.Check, project.CallTake: h.Take, project.CallFinish: h.Finish, project.CallReturn: h.Return,
	}
	for name, step := range steps {
		serve(calls, name, func(ctx context.Context, m project.Move) (none struct{}, _ error) { return none, step(ctx, m) })
	}
}

func serve[In, Out any](calls *http.ServeMux, name string, do func(context.Context, In) (Out, error)) {
	calls.HandleFunc("POST "+project.Path+name, func(w http.ResponseWriter, r *http.Request) {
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
func call[Out any](ctx context.Context, c member.Control, n *store.Node, name string, in any) (none Out, _ error) {
	if !placement.Reached(n) {
		return none, tunnel.ErrDown
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.ID+project.Path+name, bytes.NewReader(wire.Encoded(in)))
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
