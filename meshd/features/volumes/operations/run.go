package operations

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
)

// Action supplies the data of one kind of operation. Copy and Finish are called again by a new leader, and after an error of the class
// errdefs.ErrUnavailable. Other errors fail the operation.
type Action struct {
	// Copy works while the tasks run. It makes a backup, or fills the staging copies on the node To.
	Copy func(context.Context, *Run) error
	// Finish completes the staging copies while the tasks are stopped. It may be nil.
	Finish func(context.Context, *Run) error
	// Ended adds to the transaction that ends an operation. It may be nil.
	Ended func(*store.Tx, *store.VolumeOp)
}

// Actions has an Action for each kind of operation.
type Actions map[store.VolumeAction]Action

// Progress is what an operation is doing now.
type Progress struct {
	Step string
	// Done and Total are bytes. Total is zero if it is not known.
	Done, Total int64
}

// Run is an operation that this leader works on.
type Run struct {
	cfg      Config
	proposer store.Proposer
	action   Action
	// first is the operation as it was when this leader took it up.
	first *store.VolumeOp
	// holds lets one operation at a time enter its hold, so that each sees those of the others.
	holds *semaphore.Weighted
	watch *clock.Watch
	// size is that of the last pass of a move, and startup the time that the tasks took on the new data. Later transactions store them.
	size    int64
	startup time.Duration
	// barred is the result of bar.
	barred []store.Volume

	mu       sync.Mutex
	progress Progress
	advanced time.Time // when progress last changed
}

// Op returns the operation as it is stored now.
func (r *Run) Op() (op *store.VolumeOp) {
	r.cfg.Store.View(func(v *store.View) { op = r.in(v) })
	return op
}

func (r *Run) in(v *store.View) *store.VolumeOp {
	if op := v.VolumeOp(r.first.ID); op != nil {
		return op
	}
	return r.first // a later leader has removed it, so no change succeeds any more
}

// errUnconfirmed marks a change that may or may not have been stored.
var errUnconfirmed = errors.New("the managers did not confirm a change")

// Update stores the changes that fn makes to a shallow copy of the operation, together with those in tx. fn may run several times.
func (r *Run) Update(ctx context.Context, fn func(tx *store.Tx, op *store.VolumeOp) error) error {
	var refused error
	err := store.Transact(ctx, r.cfg.Store, r.proposer, func(tx *store.Tx) error {
		next := *r.in(tx.View)
		if refused = fn(tx, &next); refused == nil {
			tx.Update(&next)
		}
		return refused
	})
	if err != nil && refused == nil {
		return errors.Join(errUnconfirmed, err)
	}
	return err
}

// Report publishes the progress. It writes nothing to the store.
func (r *Run) Report(p Progress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p != r.progress {
		r.progress, r.advanced = p, time.Now()
	}
}

// stalled reports whether the progress has not changed for yieldTime.
func (r *Run) stalled() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.advanced) >= yieldTime
}

func (r *Run) reported() Progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.progress
}

// Await waits until cond returns "" or an error. The progress is "waiting for", followed by the text of cond.
func (r *Run) Await(ctx context.Context, cond func(*store.View, *store.VolumeOp) (waitsFor string, err error)) error {
	var failure error
	err := r.cfg.Store.Await(ctx, func(v *store.View) bool {
		var text string
		if text, failure = cond(v, r.in(v)); text != "" {
			r.Report(Progress{Step: "waiting for " + text})
		}
		return text == "" || failure != nil
	})
	return errors.Join(err, failure)
}

// while runs step, and interrupts it as soon as check returns an error.
func (r *Run) while(ctx context.Context, check func(*store.View, *store.VolumeOp) error, step func(context.Context) error) (err error) {
	if r.cfg.Store.View(func(v *store.View) { err = check(v, r.in(v)) }); err != nil {
		return err
	}
	return interruptible(ctx, func(ctx context.Context) (cause error) {
		_ = r.cfg.Store.Await(ctx, func(v *store.View) bool { cause = check(v, r.in(v)); return cause != nil }) // fails only with ctx
		return cause
	}, step)
}

// interruptible runs step until watch returns. If step then fails, the result is the error of watch.
func interruptible(ctx context.Context, watch, step func(context.Context) error) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	watcher.Go(func() { interrupt(watch(ctx)) })
	err := step(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// maxOutages limits how often retry starts over, so that a step which always fails late comes to an end.
const maxOutages = 10

// retry repeats step while a node is unavailable. It gives up when an outage has lasted for the time patience. An attempt that lasts as
// long and copies something ends an outage.
func (r *Run) retry(ctx context.Context, patience time.Duration, step func(context.Context) error) error {
	backoff := tick.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}
	var since time.Time
	for outages := 0; ; {
		began := time.Now()
		err := step(ctx)
		if !errdefs.IsUnavailable(err) {
			return err
		}
		if outages == 0 || outages < maxOutages && time.Since(began) > patience && r.reported().Done > 0 {
			since, outages = time.Now(), outages+1
			backoff.Reset()
		}
		r.Report(Progress{Step: "retrying: " + clip(err)})
		if time.Since(since) >= patience || !tick.Sleep(ctx, backoff.Next()) {
			return err
		}
	}
}

// clip returns the beginning of an error's text, which may come from a worker.
func clip(err error) string { return fmt.Sprintf("%.1000s", err) }

// Hostname returns the name of a node, which may have been removed. If that is not known, it returns the ID.
func Hostname(v *store.View, id string) string {
	if n := v.Node(id); n != nil {
		return n.Hostname()
	}
	if left := v.VolumesOnNode(id); len(left) > 0 {
		return left[0].Hostname
	}
	return id
}
