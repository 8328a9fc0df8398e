package meshd

import "context"

// part is a goroutine that outlasts the daemon's context, because other parts need it while they stop.
type part struct {
	cancel context.CancelFunc
	ended  chan struct{}
	err    error
}

func startPart(ctx context.Context, run func(context.Context) error) *part {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p := &part{cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		p.err = run(ctx)
	}()
	return p
}

// watch returns the part's error if it fails before ctx ends.
func (p *part) watch(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-p.ended:
		return p.err
	}
}

func (p *part) stop() {
	p.cancel()
	<-p.ended
}
