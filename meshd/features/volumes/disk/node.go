package disk

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// Config holds the dependencies of a Node.
type Config struct {
	Engine Engine
	// Journal is the file in which the node remembers operations.
	Journal string
	// Peers reaches other nodes. It is bulk.Node's RoundTrip.
	Peers http.RoundTripper
	// Protect keeps "docker volume prune" from removing volumes until release is called.
	Protect func(ctx context.Context, volumes []string) (release func(), err error)
	Logger  *slog.Logger
}

// Node carries out orders on the volumes of this node.
type Node struct {
	cfg       Config
	journal   *journal
	orders    *http.ServeMux
	leases    sync.Map // the timers of running orders
	grants    sync.Map // the *grant of each operation that is sending
	protected sync.Map // the *func() that releases the newest protection of each group of volumes
	// wake is told when there may be something to clean up later.
	wake *tick.Demand
	// marking is held while a volume gets its first mark, or the disk its ID.
	marking sync.Mutex
	// remembering is held while the directory of a project is compared with the journal.
	remembering sync.Mutex

	mu   sync.Mutex
	jobs map[string]*job
}

// job is what an operation has in memory. The order that holds it owns transfer.
type job struct {
	// interrupt and free belong to the order that holds the job, and are nil if none does. Node.mu protects them and used.
	interrupt context.CancelCauseFunc
	free      chan struct{}
	used      time.Time

	transfer
}

// New returns a Node. The engine does not have to be available yet.
func New(cfg Config) *Node {
	n := &Node{cfg: cfg, journal: openJournal(cfg.Journal), orders: http.NewServeMux(), wake: tick.NewDemand(), jobs: map[string]*job{}}
	n.orders.HandleFunc("POST "+renewPath, n.renew)
	handle(n, orderInventory, n.inventory)
	handle(n, orderSend, n.send)
	handle(n, orderReceive, n.receive)
	handle(n, orderInstall, n.install)
	handle(n, orderSetAside, n.setAside)
	handle(n, orderDiscard, n.discard)
	orderRemove.Handle(n, n.remove)
	return n
}

// call is a running order for an operation.
type call struct {
	request
	*job
	report func(Progress)
}

// handle registers an order that holds the job of its operation.
func handle[Out any](n *Node, o Order[request, Out], do func(context.Context, call) (Out, error)) {
	o.Handle(n, func(ctx context.Context, req request, report func(Progress)) (out Out, err error) {
		if err := cmp.Or(checkNames(req.ID), checkNames(req.Volumes...)); err != nil {
			return out, err
		}
		err = n.hold(ctx, req.ID, func(ctx context.Context, j *job) error {
			out, err = do(ctx, call{req, j, report})
			return err
		})
		return out, err
	})
}

// hold calls do as the only one that works for an operation. It interrupts an earlier caller, whose leader may be gone, and waits for it.
func (n *Node) hold(ctx context.Context, op string, do func(context.Context, *job) error) error {
	if n.journal.damage != nil {
		return n.journal.damage
	}
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	for ctx.Err() == nil {
		j, free := n.take(op, interrupt)
		if j != nil {
			defer n.release(j)
			return explain(ctx, do(ctx, j))
		}
		select {
		case <-free:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// take returns the job of an operation, or interrupts its holder and returns a channel that is closed when that has returned.
func (n *Node) take(op string, interrupt context.CancelCauseFunc) (*job, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.jobs[op] == nil {
		n.jobs[op] = &job{}
	}
	j := n.jobs[op]
	if j.interrupt != nil {
		j.interrupt(unavailable("a later order has taken over"))
		return nil, j.free
	}
	j.interrupt, j.free = interrupt, make(chan struct{})
	return j, nil
}

func (n *Node) release(j *job) {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(j.free)
	j.interrupt, j.free, j.used = nil, nil, time.Now()
	n.wake.Wake()
}
