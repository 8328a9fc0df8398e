package disk

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errhttp"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// OrderPath is the prefix of orders in a node's tunnel.
const OrderPath = "/mesh/volume-orders/"

const (
	// renewPath extends the lease of an order. TCP would need a quarter of an hour to notice that the leader has lost power.
	renewPath = OrderPath + "renew"
	// The node repeats its progress after pulse, and the leader renews the order after renewal. Each gives up after silence.
	pulse, renewal, silence = 500 * time.Millisecond, 5 * time.Second, 30 * time.Second
	// maxMessage limits an order and each of its responses, maxError the text of an error, and maxStep that of a step, in bytes.
	maxMessage, maxError, maxStep = 1 << 20, 2000, 300
)

// Order is the name of something that a node does for a manager. The work and its permissions end with the manager's request.
type Order[In, Out any] string

// Progress says how far an order has got, usually in bytes. The manager sees each change of Step, but not each number.
type Progress struct {
	Step        string `json:",omitempty"`
	Done, Total int64
}

// unreported drops progress that nobody watches.
func unreported(Progress) {}

// message is a part of the response to an order. Only the last one has a Status, which is the class of Error as an HTTP status.
type message struct {
	Progress Progress        `json:",omitzero"`
	Status   int             `json:",omitempty"`
	Error    string          `json:",omitempty"`
	Result   json.RawMessage `json:",omitempty"`
}

// Handle lets a node carry out the order with a function. Any goroutine may call report until that returns.
func (o Order[In, Out]) Handle(n *Node, do func(ctx context.Context, in In, report func(Progress)) (Out, error)) {
	n.orders.HandleFunc("POST "+OrderPath+string(o), func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessage)).Decode(&in); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		ctx, end := n.lease(r)
		response := &response{w: w}
		var pulsing sync.WaitGroup
		defer pulsing.Wait()
		defer end()
		pulsing.Go(func() { every(ctx, pulse, func() { response.send(message{}) }) })
		out, err := do(ctx, in, response.report)
		response.send(lastMessage(out, explain(ctx, err)))
	})
}

// ServeHTTP serves the orders of managers below OrderPath.
func (n *Node) ServeHTTP(w http.ResponseWriter, r *http.Request) { n.orders.ServeHTTP(w, r) }

// lease returns a context that ends with the request, or when the manager stops renewing it.
func (n *Node) lease(r *http.Request) (ctx context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(r.Context())
	timer := time.AfterFunc(silence, func() { cancel(unavailable("the manager has not renewed its order")) })
	n.leases.Store(r.URL.RawQuery, timer)
	return ctx, func() {
		n.leases.Delete(r.URL.RawQuery)
		timer.Stop()
		cancel(nil)
	}
}

func (n *Node) renew(_ http.ResponseWriter, r *http.Request) {
	if timer, ok := n.leases.Load(r.URL.RawQuery); ok {
		timer.(*time.Timer).Reset(silence)
	}
}

// response writes the messages of an order.
type response struct {
	mu       sync.Mutex
	w        http.ResponseWriter
	progress Progress
	ended    bool
}

func (r *response) report(p Progress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.progress
	if r.progress = p; p.Step != before.Step {
		r.write(message{})
	}
}

func (r *response) send(m message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.write(m)
}

// write ignores errors, because they also end the request's context.
func (r *response) write(m message) {
	if r.ended {
		return
	}
	m.Progress, r.ended = r.progress, m.Status != 0
	control := http.NewResponseController(r.w)
	control.SetWriteDeadline(time.Now().Add(silence))
	if json.NewEncoder(r.w).Encode(m) == nil {
		_ = control.Flush()
	}
}

func lastMessage(out any, err error) message {
	m := message{Status: http.StatusOK}
	if err == nil {
		if m.Result, err = json.Marshal(out); err == nil {
			return m
		}
	}
	m.Status, m.Error = errhttp.ToHTTP(err), protocol.Truncate(err.Error(), maxError)
	switch {
	case errors.Is(err, context.Canceled):
		m.Status = http.StatusServiceUnavailable
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		m.Status = http.StatusTooManyRequests
	}
	return m
}

// explain replaces the error of interrupted work by the reason for the interruption.
func explain(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func unavailable(format string, args ...any) error {
	return rpc.Errorf(errdefs.ErrUnavailable, format, args...)
}

// every calls f after each interval until ctx ends.
func every(ctx context.Context, interval time.Duration, f func()) {
	for tick.Sleep(ctx, interval) {
		f()
	}
}
