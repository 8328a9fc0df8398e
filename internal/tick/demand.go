package tick

import (
	"context"
	"sync"
)

// Demand runs work in a goroutine only while there is some, so that an unused feature has neither a goroutine nor a timer.
type Demand struct {
	// C lets running work wait for the next call of Wake.
	C chan struct{}

	mu      sync.Mutex
	loop    func() // nil before Start and after its stop
	running bool
	group   sync.WaitGroup
}

// NewDemand returns a Demand without work.
func NewDemand() *Demand { return &Demand{C: make(chan struct{}, 1)} }

// Wake says that there is work. It does not block, and may be called before Start.
func (d *Demand) Wake() {
	Wake(d.C)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.spawn()
}

// Start has work called after each Wake that work has not itself received from C, until ctx ends. The calls do not overlap.
// stop cancels the work and waits for it.
func (d *Demand) Start(ctx context.Context, work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	d.setLoop(func() {
		for d.take(ctx) {
			work(ctx)
		}
	})
	return func() {
		cancel()
		d.setLoop(nil)
		d.group.Wait()
	}
}

func (d *Demand) setLoop(loop func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.loop = loop
	d.spawn()
}

// spawn starts the goroutine if it is needed. d.mu is held.
func (d *Demand) spawn() {
	if d.loop != nil && !d.running && len(d.C) > 0 {
		d.running = true
		d.group.Go(d.loop)
	}
}

// take consumes a call of Wake. If it returns false, the goroutine must end.
func (d *Demand) take(ctx context.Context) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running = ctx.Err() == nil && len(d.C) > 0; d.running {
		<-d.C
	}
	return d.running
}
