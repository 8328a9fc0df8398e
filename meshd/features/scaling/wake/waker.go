// Package wake starts a sleeping service when a client connects to it. It runs on each node.
//
// The load balancer hands the client's SYN to a [Parker], which keeps the packet and repeats it until a task accepts the connection.
// Meanwhile, a [Waker] asks the managers to start the service.
package wake

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/scaling/demand"
)

const (
	// pause is the least time between two requests for one service.
	pause = 500 * time.Millisecond
	// wakeTimeout is how long a request is retried after the last call of Wake.
	wakeTimeout = 5 * time.Second
)

// Waker asks the managers to wake services. It has a goroutine only for each service that somebody waits for.
type Waker struct {
	send  func(context.Context, demand.Wake) error
	log   *slog.Logger
	start func(demand.Wake)
	stop  context.CancelFunc
	group sync.WaitGroup

	mu     sync.Mutex
	wanted map[string]time.Time // the last call of Wake, by service; nil after Close
}

// NewWaker returns a Waker that reaches a manager with send.
func NewWaker(send func(context.Context, demand.Wake) error, log *slog.Logger) *Waker {
	ctx, stop := context.WithCancel(context.Background())
	w := &Waker{send: send, log: log, stop: stop, wanted: map[string]time.Time{}}
	w.start = func(r demand.Wake) { w.group.Go(func() { w.ask(ctx, r) }) }
	return w
}

// Wake asks for a service to run, and returns at once. Call it again about every second while a client waits.
func (w *Waker) Wake(serviceID, cause string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.wanted == nil {
		return
	}
	if _, asking := w.wanted[serviceID]; !asking {
		w.start(demand.Wake{Service: serviceID, Cause: cause})
	}
	w.wanted[serviceID] = time.Now()
}

func (w *Waker) ask(ctx context.Context, r demand.Wake) {
	for {
		sent := time.Now()
		call, cancel := context.WithTimeout(ctx, wakeTimeout)
		err := w.send(call, r)
		cancel()
		if err != nil {
			w.log.Debug("cannot wake service", "service", r.Service, "error", err)
			sent = time.Now().Add(-wakeTimeout)
		}
		if !tick.Sleep(ctx, pause) || w.settle(r.Service, sent) {
			return
		}
	}
}

// settle forgets a service and returns true, unless it was wanted after a time.
func (w *Waker) settle(service string, since time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.wanted[service].After(since) {
		return false
	}
	delete(w.wanted, service)
	return true
}

// Close ends all requests.
func (w *Waker) Close() {
	w.mu.Lock()
	w.wanted = nil
	w.mu.Unlock()
	w.stop()
	w.group.Wait()
}
