package images

import (
	"context"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/images/transfer"
)

const (
	// exportIdle is how long an export outlasts its last request. The next node of a rolling update often comes within that time.
	exportIdle = 2 * time.Minute
	// maxPlatforms limits the exports of one image, since callers name the platform.
	maxPlatforms = 4
)

// exports lets all requests for an image share one export.
type exports struct {
	store   *transfer.Store
	running sync.WaitGroup

	mu   sync.Mutex
	open map[exportKey]*export // nil after close
}

type exportKey struct{ alias, platform string }

type export struct {
	key    exportKey
	cancel context.CancelFunc
	users  int
	idle   *time.Timer

	ready  chan struct{} // closed when result or err is set
	result *transfer.Export
	err    error
}

// acquire returns the export of an image, and starts it if necessary. The caller must release it.
func (x *exports) acquire(ctx context.Context, image, platform string) (*export, error) {
	alias, err := transfer.Alias(image)
	if err != nil {
		return nil, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	key := exportKey{alias, platform}
	if e := x.open[key]; e != nil {
		e.users++
		return e, nil
	}
	platforms := 0
	for other := range x.open {
		if other.alias == alias {
			platforms++
		}
	}
	if x.open == nil || platforms >= maxPlatforms {
		return nil, errdefs.ErrUnavailable.WithMessage("the node cannot start another export")
	}
	e := &export{key: key, users: 1, ready: make(chan struct{}), idle: time.NewTimer(exportIdle)}
	ctx, e.cancel = context.WithCancel(ctx)
	x.open[key] = e
	x.running.Go(func() { x.run(ctx, e, image) })
	x.running.Go(func() { x.expire(ctx, e) })
	return e, nil
}

func (x *exports) release(e *export) {
	x.mu.Lock()
	defer x.mu.Unlock()
	e.users--
	e.idle.Reset(exportIdle)
}

// run exports an image, and keeps the result until ctx ends.
func (x *exports) run(ctx context.Context, e *export, image string) {
	if e.result, e.err = x.store.Export(ctx, image, e.key.platform); e.err == nil {
		defer e.result.Close()
	} else {
		x.mu.Lock()
		x.endLocked(e)
		x.mu.Unlock()
	}
	close(e.ready)
	<-ctx.Done()
}

// expire ends an export when it is idle, even if the engine has not finished it.
func (x *exports) expire(ctx context.Context, e *export) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.idle.C:
		}
		x.mu.Lock()
		if e.users == 0 {
			x.endLocked(e)
		}
		x.mu.Unlock()
	}
}

func (x *exports) endLocked(e *export) {
	e.cancel()
	if x.open[e.key] == e {
		delete(x.open, e.key)
	}
}

func (x *exports) close() {
	x.mu.Lock()
	for _, e := range x.open {
		e.cancel()
	}
	x.open = nil
	x.mu.Unlock()
	x.running.Wait()
}
