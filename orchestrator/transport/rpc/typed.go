package rpc

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
)

// Caller sends a request to a manager. An error that the manager returns keeps its errdefs class.
type Caller interface {
	Call(ctx context.Context, addr, path string, in, out any) error
}

// Router registers HTTP handlers. *Server implements it.
type Router interface {
	Handle(path string, h http.HandlerFunc, roles ...certs.Role)
}

// Handler returns a handler that reads a request with Read, and responds with the result of fn.
func Handler[In, Out any](fn func(context.Context, In) (Out, error)) http.HandlerFunc {
	return RawHandler(func(r *http.Request) (out Out, _ error) {
		var in In
		if err := Read(r, &in); err != nil {
			return out, err
		}
		return fn(r.Context(), in)
	})
}

// RawHandler is like Handler, but leaves the request to fn, which can refuse it before it reads the body.
func RawHandler[Out any](fn func(*http.Request) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		out, err := fn(r)
		if err != nil {
			Fail(w, err)
			return
		}
		Reply(w, out)
	}
}

// ErrNoLeader means that a request needs the leader, and that this manager cannot pass it on.
var ErrNoLeader = Errorf(errdefs.ErrUnavailable, "the swarm has no leader")

// Leader returns a way to call the leader, and its control address or "" if there is none.
type Leader func() (via Caller, addr string)

// OnLeader sends a request to the leader. A timeout of zero leaves the limit to ctx and the Caller. It never retries, because a request
// that fails may have had its effect.
func OnLeader[Out any](ctx context.Context, leader Leader, path string, in any, timeout time.Duration) (none Out, _ error) {
	via, addr := leader()
	if addr == "" {
		return none, ErrNoLeader
	}
	ctx, cancel := withTimeout(ctx, timeout)
	defer cancel()
	var out Out
	if err := via.Call(ctx, addr, path, in, &out); err != nil {
		return none, err
	}
	return out, nil
}

// Fanout has the limits of AskAll. Zero means no limit.
type Fanout struct {
	// Parallel is the number of peers that are asked at the same time.
	Parallel int
	// Each limits the wait for one peer, and Total that for all of them.
	Each, Total time.Duration
}

// AskAll calls ask for all peers concurrently, and starts them in their order. As the results arrive, it calls use exactly once with the
// index of each peer, never concurrently. With an error, use gets the zero value, so a part of an answer cannot count as one.
func AskAll[P, Out any](ctx context.Context, peers []P, f Fanout, ask func(context.Context, P) (Out, error), use func(int, Out, error)) {
	ctx, cancel := withTimeout(ctx, f.Total)
	defer cancel()
	var mu sync.Mutex
	var g errgroup.Group
	if f.Parallel > 0 {
		g.SetLimit(f.Parallel)
	}
	for i, peer := range peers {
		g.Go(func() error {
			ctx, cancel := withTimeout(ctx, f.Each)
			defer cancel()
			out, err := ask(ctx, peer)
			if err != nil {
				out = *new(Out)
			}
			mu.Lock()
			defer mu.Unlock()
			use(i, out, err)
			return nil
		})
	}
	_ = g.Wait() // use has the errors
}

func withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, timeout)
}
