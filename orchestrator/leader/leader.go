// Package leader runs the components that only the leader of the managers may run.
//
// A term begins when this node is elected and its state is complete (the barrier), and ends when it
// loses leadership. All components of a term start and stop together. If one fails, the others are
// stopped too, and a new term begins after a pause. The components depend only on stored state, so
// a step of the wall clock also begins a new term. When Term returns, all of its goroutines have
// ended.
//
// The caller supplies the components. The subpackages implement the main ones, and this package
// provides [Rewinder], which corrects stored times that lie in the future.
//
//	GOROUTINE          OWNS                     ENDS
//	Run                the current term         when its ctx is done
//	term (one)         the components' context  leadership is lost, or a component ended
//	one per component  its own state            with the term
package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/internal/tick"
)

// Component is a part of the leader's work, such as the scheduler.
type Component struct {
	Name string
	// Run works until ctx is done, and returns after all of its goroutines have ended. If
	// it returns earlier, with an error or not, the term ends.
	Run func(ctx context.Context) error
}

// ErrEnded is the error of a component that returned before the end of its term.
var ErrEnded = errors.New("component stopped unexpectedly")

// Term runs the components until ctx is done or one of them returns. Then it stops the
// others and waits for them. It returns nil if ctx was done first, and otherwise the error
// of the component that ended first.
func Term(ctx context.Context, components []Component) error {
	term, end := context.WithCancelCause(ctx)
	defer end(nil)
	var wg sync.WaitGroup
	for _, c := range components {
		wg.Go(func() {
			err := run(term, c)
			if err == nil {
				err = ErrEnded
			}
			end(fmt.Errorf("%s: %w", c.Name, err)) // later causes are ignored
		})
	}
	<-term.Done()
	cause := context.Cause(term)
	wg.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return cause
}

// run runs a component and returns a panic as an error. The panic may be caused by a stored object. Then the next leader would end with
// the same panic, and so would all managers, one after the other. So nobody could remove the object.
func run(ctx context.Context, c Component) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return c.Run(ctx)
}

// restartPause is the time between a failed term and the next attempt.
const restartPause = time.Second

// Config configures Run.
type Config struct {
	// Changes receives whether this node is the leader, after each change. Only the last
	// value counts. Run always reads it promptly.
	Changes <-chan bool
	// Ready returns when the store contains everything that was acknowledged before the
	// term. If it is nil, the store is always ready.
	Ready func(ctx context.Context) error
	// Components returns the components of a new term.
	Components func() []Component
	Log        *slog.Logger
}

// Run runs terms while this node leads, until ctx is done or Changes is closed.
func Run(ctx context.Context, cfg Config) error {
	stop := func() {}
	defer func() { stop() }()
	leading := false
	for {
		select {
		case <-ctx.Done():
			return nil
		case leads, ok := <-cfg.Changes:
			if !ok {
				return nil // the sender reports why it has stopped
			}
			if leading { // true again means that leadership was lost and regained in between
				stop()
				stop = func() {}
				cfg.Log.Info("lost leadership")
			}
			if leading = leads; leading {
				cfg.Log.Info("became leader")
				stop = startTerms(ctx, cfg)
			}
		}
	}
}

// startTerms runs terms in a goroutine. stop ends it and waits for it.
func startTerms(ctx context.Context, cfg Config) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			err := runTerm(ctx, cfg)
			if ctx.Err() != nil {
				return
			}
			if errors.Is(err, errClockStep) {
				cfg.Log.Warn("clock has jumped, restarting the leader's components", "error", err)
				continue
			}
			cfg.Log.Error("leader components failed, will restart", "error", err, "in", restartPause)
			tick.Sleep(ctx, restartPause)
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

func runTerm(ctx context.Context, cfg Config) error {
	if cfg.Ready != nil {
		if err := cfg.Ready(ctx); err != nil {
			return fmt.Errorf("wait for complete state: %w", err)
		}
	}
	return Term(ctx, append(cfg.Components(), Component{Name: "clock", Run: awaitClockStep}))
}

var errClockStep = errors.New("the wall clock has jumped")

// awaitClockStep ends the term after a step of the wall clock. The components have set their timers by the old time.
func awaitClockStep(ctx context.Context) error {
	watch := clock.NewWatch()
	for tick.Wait(ctx, clock.Tolerance) {
		if step := watch.Step(); step != 0 {
			return fmt.Errorf("%w by %v", errClockStep, step.Round(time.Second))
		}
	}
	return nil
}
