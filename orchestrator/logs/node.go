package logs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/coalesce"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// pattern is the route on the node.
const pattern = "GET /tasks/{task}/logs"

// Source reads the logs of the tasks on this node.
type Source interface {
	// Logs calls line for each line of a task until there are no more. With Follow, it
	// continues until the container has ended. It returns the error of line, if any. If the
	// task has no container, the error is errdefs.ErrNotFound.
	Logs(ctx context.Context, task string, o Options, line func(Line) error) error
}

const (
	// heartbeat is the interval at which a node shows that it is alive, whether or not its
	// tasks write anything.
	heartbeat = time.Second
	// readerTimeout is how long lines may wait for a user who reads them page by page.
	readerTimeout = time.Hour
	// engineTimeout is how long an engine may take to find the next line that was written
	// before.
	engineTimeout = 30 * time.Second
)

var errEngineTimeout = fmt.Errorf("the node's engine sent nothing for %v", engineTimeout)

// item is a message from a node. It contains a line or the error that ended the log. An empty
// item is a heartbeat.
type item struct {
	Line  *Line  `json:",omitempty"`
	Error string `json:",omitempty"`
	// Gone means that the error is final, because the task's container no longer exists.
	Gone bool `json:",omitempty"`
	// A search sends Start, then Entries, and at last Complete.
	Start    *start  `json:",omitempty"`
	Entries  []Entry `json:",omitempty"`
	Complete bool    `json:",omitempty"`

	// wait is never sent. If it is set, the manager calls it before it reads further.
	wait func() error
}

// ErrGone means that a task's container no longer exists, and neither do its logs.
var ErrGone = errors.New("the container is gone")

// Register adds the route for logs to those that managers call through tunnels.
func Register(mux *http.ServeMux, s Source) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		o, err := parseOptions(r.URL.Query())
		if err != nil {
			rpc.Fail(w, rpc.Errorf(errdefs.ErrInvalidArgument, "logs: %v", err))
			return
		}
		respond(w, r, func(ctx context.Context, out *rpc.Sender) error {
			batches := coalesce.New(func(items []byte) error { return out.SendEncoded(items) })
			enc, lines := json.NewEncoder(batches), read
			if o.Grep != nil {
				lines = ReadMatches
			}
			err := lines(ctx, s, r.PathValue("task"), o, func(l Line) error { return enc.Encode(item{Line: &l}) })
			return cmp.Or(batches.Flush(), err)
		})
	})
}

// respond sends heartbeats while it calls send, and then the error of send.
func respond(w http.ResponseWriter, r *http.Request, send func(context.Context, *rpc.Sender) error) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	out := rpc.NewSender(w)
	out.Timeout = readerTimeout
	var beats sync.WaitGroup
	beats.Go(func() { sendHeartbeats(ctx, out) })
	err := send(ctx, out)
	cancel()
	beats.Wait()
	if err != nil && r.Context().Err() == nil {
		_ = out.Send(item{Error: err.Error(), Gone: errdefs.IsNotFound(err)}) // fails if the manager has disconnected
	}
}

// sendHeartbeats sends empty items until ctx ends.
func sendHeartbeats(ctx context.Context, out *rpc.Sender) {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for ctx.Err() == nil && out.Send(item{}) == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// read reads the lines of a task. It returns an error if the engine hangs. When the logs are
// not followed, the next line cannot take long.
func read(ctx context.Context, s Source, task string, o Options, line func(Line) error) error {
	if o.Follow {
		return s.Logs(ctx, task, o, line)
	}
	return withTimeout(ctx, engineTimeout, errEngineTimeout, line, func(ctx context.Context, line func(Line) error) error {
		return s.Logs(ctx, task, o, line)
	})
}
