package pull

import (
	"context"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// Each report of progress is written to the raft log. Quick pulls cause none, and the time between reports doubles up to a limit.
const firstReport, reportPeriod = 2 * time.Second, 30 * time.Second

// pulls lets tasks that need the same image share one pull. The pull is canceled when no task
// waits for it any more.
type pulls struct {
	mu         sync.Mutex
	running    map[string]*sharedPull
	downloaded time.Time // when any pull last received data
}

type sharedPull struct {
	waiting  int
	progress *pullProgress
	cancel   context.CancelFunc
	done     chan struct{}
	err      error // set before done is closed
}

// do runs fn, or waits for a running call with the same key. Meanwhile it passes the progress to report.
func (p *pulls) do(ctx context.Context, key string, report func(string), fn func(context.Context, *pullProgress) error) error {
	p.mu.Lock()
	o := p.running[key]
	if o == nil {
		shared, cancel := context.WithCancel(context.WithoutCancel(ctx))
		o = &sharedPull{progress: newPullProgress(), cancel: cancel, done: make(chan struct{})}
		p.running[key] = o
		go func() {
			defer close(o.done)
			o.err = p.watch(shared, o.progress, fn)
			p.forget(key, o)
		}()
	}
	o.waiting++
	p.mu.Unlock()
	defer p.leave(key, o)

	reports := tick.Backoff{Min: firstReport, Max: reportPeriod}
	for pause := reports.Next(); ; {
		select {
		case <-o.done:
			return o.err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
		report(o.progress.String())
		p.mu.Lock()
		pause = max(reports.Next(), time.Duration(o.waiting)*time.Second) // many tasks together report once a second
		p.mu.Unlock()
	}
}

// watch runs fn, and cancels it if it stalls.
func (p *pulls) watch(ctx context.Context, progress *pullProgress, fn func(context.Context, *pullProgress) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan error, 1)
	go func() { done <- fn(ctx, progress) }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(time.Second):
		}
		if err := progress.stalled(p.lastDownload(progress.lastDownload())); err != nil {
			cancel(err)
			return <-done
		}
	}
}

// lastDownload records when one pull last received data, and returns when any did.
func (p *pulls) lastDownload(own time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if own.After(p.downloaded) {
		p.downloaded = own
	}
	return p.downloaded
}

// leave cancels a pull that nobody waits for any more.
func (p *pulls) leave(key string, o *sharedPull) {
	p.mu.Lock()
	o.waiting--
	last := o.waiting == 0
	if last && p.running[key] == o {
		delete(p.running, key) // the next caller starts a new pull
	}
	p.mu.Unlock()
	if last {
		o.cancel()
		<-o.done
	}
}

func (p *pulls) forget(key string, o *sharedPull) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running[key] == o {
		delete(p.running, key)
	}
}
