package logs

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	searchPath = "/logs/search"
	// A node sends its results when they have batchSize bytes, or when it has sent none for batchDelay.
	batchSize, batchDelay = 32 << 10, 100 * time.Millisecond
)

// start is a node's first result.
type start struct {
	// Services are the selected services of which the node has logs.
	Services []Service
	// Now is the node's time. With Follow, the search returns no later lines, and the manager follows the tasks from there.
	Now time.Time
}

// Searcher searches the logs of this node. It calls found once, before emit. It does not follow.
type Searcher func(ctx context.Context, q Query, found func([]Service) error, emit func(Entry) error) error

// RegisterSearch adds the route for searches to those that managers call through tunnels.
func RegisterSearch(mux *http.ServeMux, search Searcher) {
	mux.HandleFunc("POST "+searchPath, func(w http.ResponseWriter, r *http.Request) {
		var q Query
		if err := json.NewDecoder(io.LimitReader(r.Body, maxItem)).Decode(&q); err != nil {
			rpc.Fail(w, rpc.Errorf(errdefs.ErrInvalidArgument, "logs: %v", err))
			return
		}
		respond(w, r, func(ctx context.Context, out *rpc.Sender) error {
			var batch []Entry
			now, sent, size := time.Now(), time.Time{}, 0
			found := func(s []Service) error { return out.Send(item{Start: &start{s, now}}) }
			err := search(ctx, q, found, func(e Entry) error {
				if q.Follow && e.Time.After(now) {
					return nil
				}
				batch, size = append(batch, e), size+len(e.Data)+lineOverhead
				if size < batchSize && time.Since(sent) < batchDelay {
					return nil
				}
				err := out.Send(item{Entries: batch})
				batch, size, sent = batch[:0], 0, time.Now()
				return err
			})
			return cmp.Or(out.Send(item{Entries: batch, Complete: err == nil}), err)
		})
	})
}
