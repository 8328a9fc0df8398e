package elect

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/floating"
)

// maxInbox limits the messages that wait for run. Further ones are dropped.
const maxInbox = 256

// Elector decides for this node about all floating addresses. It has no timer unless the node is a candidate or a holder.
type Elector struct {
	cfg     Config
	wake    *tick.Demand
	inbox   chan letter
	results chan result
	want    atomic.Pointer[[]floating.Address]
	leaving atomic.Bool
	// left is closed once Leave has nothing to wait for.
	left     chan struct{}
	markLeft func()

	// Only run uses the rest.
	entries map[string]*entry
	states  []State
	seq     int64
	calls   sync.WaitGroup
}

// entry is a machine with its calls.
type entry struct {
	*machine
	// started is the number of the last job that was started. cancel ends it, and is nil once it has ended.
	started int
	cancel  context.CancelFunc
	reached atomic.Bool
}

type letter struct {
	from  string
	notes []note
}

type result struct {
	entry *entry
	job   job
	err   error
}

// New returns an Elector. It does nothing before Start.
func New(cfg Config) *Elector {
	e := &Elector{
		cfg: cfg, wake: tick.NewDemand(), inbox: make(chan letter, maxInbox), results: make(chan result), left: make(chan struct{}),
		entries: map[string]*entry{}, seq: time.Now().UnixNano(),
	}
	e.markLeft = sync.OnceFunc(func() { close(e.left) })
	return e
}

// Set replaces the addresses. Those that are missing are released. The caller must not modify them afterwards.
func (e *Elector) Set(addresses []floating.Address) {
	e.want.Store(&addresses)
	e.wake.Wake()
}

// Leave hands all addresses over, and takes none from then on. It returns when only those are left that no other node can take, or when
// ctx ends.
func (e *Elector) Leave(ctx context.Context) {
	e.leaving.Store(true)
	e.wake.Wake()
	select {
	case <-e.left:
	case <-ctx.Done():
	}
}

func (e *Elector) deliver(from string, message []byte) {
	select {
	case e.inbox <- letter{from, decode(from, message)}:
	default:
	}
}

// Start decides in the background, from the first Set or Leave on. After stop, the node keeps its addresses for the next daemon.
func (e *Elector) Start(ctx context.Context) (stop func()) {
	stopRun := e.wake.Start(ctx, e.run)
	return func() {
		stopRun()
		e.markLeft()
	}
}

func (e *Elector) run(ctx context.Context) {
	defer e.calls.Wait()
	e.cfg.Peers.Listen(e.deliver)
	e.update()
	var next <-chan time.Time
	for ctx.Err() == nil {
		if active := e.act(ctx); active && next == nil {
			next = time.After(interval) // a ticker would catch up after a stall, and leave a probe no time
		}
		select {
		case <-ctx.Done():
		case <-e.wake.C:
			e.update()
		case l := <-e.inbox:
			e.receive(l)
		case r := <-e.results:
			e.finish(r)
		case <-next:
			next = nil
			e.tick(ctx)
		}
	}
}

func (e *Elector) update() {
	want := e.want.Swap(nil)
	if want == nil {
		return
	}
	gone := maps.Clone(e.entries)
	for _, a := range *want {
		delete(gone, a.ID)
		if en := e.entries[a.ID]; en != nil {
			en.set(a)
			continue
		}
		var earlier floating.Status
		if i := slices.IndexFunc(e.cfg.Earlier, func(s floating.Status) bool { return s.ID == a.ID }); i >= 0 {
			earlier = e.cfg.Earlier[i]
			e.cfg.Earlier = slices.Concat(e.cfg.Earlier[:i], e.cfg.Earlier[i+1:])
		}
		e.entries[a.ID] = &entry{machine: newMachine(e.cfg.NodeID, a, earlier)}
	}
	for _, en := range gone {
		en.remove()
	}
}

func (e *Elector) receive(l letter) {
	for _, n := range l.notes {
		if en := e.entries[n.ID]; en != nil {
			en.receive(l.from, n)
		}
	}
}

func (e *Elector) tick(ctx context.Context) {
	for range len(e.inbox) {
		e.receive(<-e.inbox)
	}
	connected := e.cfg.Connected()
	for _, en := range e.entries {
		if !en.active() {
			continue
		}
		holder := en.claim.Node
		p := en.tick(input{Sense: e.cfg.Link.Sense(en.addr), connected: connected, reached: en.reached.Swap(false), givenUp: e.cfg.Peers.GivenUp(holder)})
		if p.Probe != (Probe{}) {
			e.cfg.Link.Probe(en.addr, p.Probe)
		}
		if p.suspect {
			e.cfg.Peers.Suspect(append([]string{holder}, en.others...))
		}
		if p.reach {
			e.calls.Go(func() { e.reach(ctx, holder, &en.reached) })
		}
	}
}

func (e *Elector) reach(ctx context.Context, node string, reached *atomic.Bool) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	if e.cfg.Peers.Reach(ctx, node) {
		reached.Store(true)
	}
}

// act does what the machines have decided, and reports whether any needs ticks.
func (e *Elector) act(ctx context.Context) (active bool) {
	maps.DeleteFunc(e.entries, func(_ string, en *entry) bool { return en.removed && !en.active() })
	e.seq++
	leaving, handing := e.leaving.Load(), e.want.Load() != nil
	mail := map[string][]note{}
	var states []State
	for _, id := range slices.Sorted(maps.Keys(e.entries)) {
		en := e.entries[id]
		en.leaving = leaving
		e.startJob(ctx, en)
		n, nodes := en.mail()
		n.Seq = e.seq
		for _, to := range nodes {
			mail[to] = append(mail[to], n)
		}
		states = append(states, en.state())
		active, handing = active || en.active(), handing || en.handing()
	}
	for to, notes := range mail {
		for _, message := range encode(notes) {
			e.cfg.Peers.Send(to, message)
		}
	}
	if !slices.Equal(states, e.states) {
		e.states = states
		e.cfg.Changed(slices.Clone(states))
	}
	if leaving && !handing {
		e.markLeft()
	}
	return active
}

// startJob starts a machine's new job, or cancels the one that is in its way.
func (e *Elector) startJob(ctx context.Context, en *entry) {
	j, a := en.job, en.addr
	if j.number == en.started {
		return
	}
	if en.cancel != nil {
		en.cancel()
		return
	}
	jobCtx, cancel := context.WithCancel(ctx)
	en.started, en.cancel = j.number, cancel
	e.calls.Go(func() {
		defer cancel()
		select {
		case e.results <- result{en, j, e.call(jobCtx, a, j)}:
		case <-ctx.Done():
		}
	})
}

func (e *Elector) call(ctx context.Context, a floating.Address, j job) error {
	switch j.kind {
	case preparing:
		ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
		defer cancel()
		return e.cfg.Link.Prepare(ctx, a, j.peer)
	case taking:
		return e.cfg.Link.Take(ctx, a, j.peer)
	default:
		return e.cfg.Link.Release(ctx, a, j.peer)
	}
}

func (e *Elector) finish(r result) {
	log := e.cfg.Logger.With("address", r.entry.addr.Addr)
	verb := "taken"
	if r.job.kind == releasing {
		verb = "released"
	}
	switch {
	case r.job.number != r.entry.job.number: // it was canceled
	case r.err != nil && r.job.kind == preparing:
		log.Warn("connections of floating address not transferred", "error", r.err)
	case r.err != nil:
		log.Error("floating address not "+verb, "error", r.err)
	case r.job.reason != "":
		log.Info("floating address "+verb, "reason", r.job.reason)
	}
	r.entry.cancel = nil
	r.entry.done(r.job, r.err)
}
