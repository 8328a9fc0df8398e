package forward

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/scaling/sleep"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// wakeInterval is the pause between two wakes of a service in use, and limits each of them.
const wakeInterval = sleep.Lease / 5

// keepAwake wakes the service of a target, and repeats that in the background until ctx ends. It returns how long to wait for a task, or
// zero if the service never sleeps.
func keepAwake(ctx context.Context, c member.Control, background *sync.WaitGroup, name, cause string) (time.Duration, error) {
	s, _, err := find(ctx, c, name)
	if err != nil {
		return 0, err
	}
	idle := elastic.Sleeps(s)
	waker, found := member.Part[member.Waker](c.Parts())
	if idle.After == 0 || !found {
		return 0, nil
	}
	wake := func() {
		ctx, cancel := context.WithTimeout(ctx, wakeInterval)
		defer cancel()
		_ = waker.Wake(ctx, s.ID, cause) // without a leader, a service that is awake stays so
	}
	wake()
	background.Go(func() {
		for tick.Sleep(ctx, wakeInterval) {
			wake()
		}
	})
	return idle.Wait, nil
}

// serveWake serves forwardapi.Wake.
func serveWake(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if member.InDeploy(r.Context()) { // a draft does not say what runs
		return fault.New(http.StatusNotFound, "page not found")
	}
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	name := r.PathValue("id")
	c.Store().View(func(v *store.View) { name = targetOf(v, name) })
	wait, err := keepAwake(ctx, c, &background, name, "an exec")
	if err != nil || wait == 0 {
		return err
	}
	if err := awaitTask(ctx, c, name, wait); err != nil {
		return err
	}
	if http.NewResponseController(w).Flush() == nil {
		<-ctx.Done()
	}
	return nil
}

// targetOf turns the references that only exec accepts into targets: the ID of a task, and the start of an ID.
func targetOf(v *store.View, ref string) string {
	if s, err := lookup.Service(v, ref); err == nil {
		return s.Spec.Name
	}
	if t, err := lookup.Task(v, ref); err == nil && t.Slot > 0 && tasklife.Wanted(t) && v.Service(t.ServiceID) != nil {
		return fmt.Sprintf("%s.%d", v.Service(t.ServiceID).Spec.Name, t.Slot)
	}
	return ref
}

func awaitTask(ctx context.Context, c member.Control, name string, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for {
		s, tasks, err := find(ctx, c, name)
		if err != nil || len(tasks) > 0 {
			return err
		}
		if !tick.Sleep(ctx, retryAfter) {
			return fault.New(http.StatusServiceUnavailable, "service %s did not wake within %v: meshctl service ps shows the reason", s.Spec.Name, wait)
		}
	}
}
