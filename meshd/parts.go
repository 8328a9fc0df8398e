package meshd

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
)

// part is a subsystem of the daemon.
type part interface {
	// start runs the part's loops, and does not wait for them.
	start(ctx context.Context, l *loops)
	// close releases what the part has opened, also if that was only some of it.
	close()
}

// opener is a part that takes what it needs in a config of type C.
type opener[P, C any] interface {
	*P
	part
	open(ctx context.Context, cfg C) error
}

// parts are the opened parts, in their order. err is the first error of opening one.
type parts struct {
	opened []part
	err    error
}

// open returns one more part. It is not opened if an earlier one has failed.
func open[P, C any, O opener[P, C]](ctx context.Context, all *parts, cfg C) *P {
	p := O(new(P))
	if all.err == nil {
		all.opened = append(all.opened, p)
		all.err = p.open(ctx, cfg)
	}
	return p
}

// start starts all parts. Call stop when the goroutines of g have ended, and before close.
func (all *parts) start(ctx context.Context, g *errgroup.Group) (stop func()) {
	l := &loops{Group: g}
	for _, p := range all.opened {
		p.start(ctx, l)
	}
	return func() {
		for _, stop := range slices.Backward(l.stops) {
			stop()
		}
	}
}

func (all *parts) close() {
	for _, p := range slices.Backward(all.opened) {
		p.close()
	}
}

// loops are the goroutines of all parts. The daemon ends when one of them fails.
type loops struct {
	*errgroup.Group
	stops []func()
}

// onStop registers a function that runs while all parts are still open.
func (l *loops) onStop(stop func()) { l.stops = append(l.stops, stop) }

// outlast runs a loop until stop is called, beyond the end of ctx, because other parts need it while they close.
func (l *loops) outlast(ctx context.Context, run func(context.Context) error) (stop func()) {
	own, cancel := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan struct{})
	var err error
	go func() {
		defer close(ended)
		err = run(own)
	}()
	l.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-ended:
			return err
		}
	})
	return func() {
		cancel()
		<-ended
	}
}
