package sleep

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// grid is the interval to which the times of checks are rounded up, so that services share their queries.
const grid = 500 * time.Millisecond

// loop is the state of one term.
type loop struct {
	Config
	proposer store.Proposer
	began    time.Time
	// labeled has the services that may sleep, and dirty those to look at again. due has the time at which to ask the nodes about one.
	labeled, dirty map[string]bool
	due            map[string]time.Time
	// failures counts the prepared tasks that a service has lost during its sleep. They are replaced without a delay. If that does not help,
	// the service wakes, so that its restart policy applies and the failures are reported.
	failures map[string]int

	mu sync.Mutex
	// until has the time before which a service does not sleep, because it was used.
	until map[string]time.Time
	// hindered has what the store says against the sleep of a service, and checked what has postponed it last.
	hindered, checked map[string]reasons.Awake
}

// Reset implements control.Loop.
func (l *loop) Reset(v *store.View) {
	l.labeled, l.dirty, l.due = map[string]bool{}, map[string]bool{}, map[string]time.Time{}
	l.failures = map[string]int{}
	for _, s := range v.Services() {
		l.Observe(store.Event{New: s})
	}
}

// Observe implements control.Loop.
func (l *loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Service:
		if l.labeled[o.ID] || o.Sleep != nil || o.Spec.Labels[label.Idle] != "" {
			l.labeled[o.ID], l.dirty[o.ID] = true, true
		}
		if old, _ := e.Old.(*store.Service); o.Hold != nil || old != nil && old.Hold != nil {
			maps.Copy(l.dirty, l.labeled)
		}
		if e.New == nil || !o.Asleep() {
			delete(l.failures, o.ID)
		}
	case *store.Task:
		if o.Dormant && o.DesiredState == swarm.TaskStateReady && tasklife.Ended(o) {
			l.failures[o.ServiceID]++
		}
		if l.labeled[o.ServiceID] {
			l.dirty[o.ServiceID] = true
		}
	case *store.Node, *store.Cluster, *store.VolumeOp, *store.Deploy:
		maps.Copy(l.dirty, l.labeled)
	}
}

// Round implements control.Loop.
func (l *loop) Round(ctx context.Context) (again time.Time, _ error) {
	for id, at := range l.due {
		if !at.After(time.Now()) {
			l.dirty[id] = true
		}
	}
	if len(l.dirty) > 0 {
		due, causes := l.candidates()
		for id, cause := range causes {
			if err := l.wake(ctx, id, cause); err != nil {
				return again, err
			}
		}
		if err := l.putToSleep(ctx, due); err != nil {
			return again, err
		}
		clear(l.dirty)
	}
	for _, at := range l.due {
		again = control.Earlier(again, at.Truncate(grid).Add(grid))
	}
	return again, nil
}

// candidates returns the dirty services that could fall asleep now, and the causes of those that must wake.
func (l *loop) candidates() (due []*store.Service, causes map[string]string) {
	causes = map[string]string{}
	l.Store.View(func(v *store.View) {
		needed := l.needed(v)
		for id := range l.dirty {
			delete(l.due, id)
			switch s := v.Service(id); {
			case s == nil, s.Sleep == nil && elastic.Sleeps(s).After == 0:
				l.forget(id)
			case s.Sleep == nil && needed[id] != "":
				l.hinder(id, reasons.Awake{Hindrance: reasons.Needed, Detail: needed[id]})
			case s.Sleep == nil:
				at, why := l.dueAt(v, s)
				if l.hinder(id, why); !at.IsZero() {
					if l.due[id] = at; !at.After(time.Now()) {
						due = append(due, s)
					}
				}
			case needed[id] != "", !s.Asleep():
				causes[id] = needed[id]
			case slices.ContainsFunc(v.TasksOfService(id), services.StartedUnasked):
				causes[id] = "a task that runs already"
			case l.failures[id] > services.Tasks(s.Spec.Mode, 0):
				causes[id] = "tasks that cannot be prepared"
			}
		}
	})
	return due, causes
}

// needed returns why services must be awake although nobody uses them, by ID.
func (l *loop) needed(v *store.View) map[string]string {
	causes := neededForVolumes(v)
	if n := elastic.CannotWake(v); n != nil {
		for id := range l.labeled {
			causes[id] = "node " + n.Hostname() + ", which cannot hold connections"
		}
	}
	for _, s := range v.Services() {
		if order.Waits(s) {
			for _, other := range services.Needs(v, s) {
				causes[other.ID] = services.Dependent(s, other)
			}
		}
	}
	return causes
}

// dueAt returns from when a service may sleep if the nodes agree, or zero and what has to change first.
func (l *loop) dueAt(v *store.View, s *store.Service) (time.Time, reasons.Awake) {
	idle := elastic.Sleeps(s).After
	at, why := services.RestsAt(v, s, idle)
	if unfit := elastic.Sleepless(v, &s.Spec); unfit != "" {
		return time.Time{}, reasons.Awake{Hindrance: reasons.Unfit, Detail: unfit}
	}
	if at.IsZero() {
		return at, why
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	watched := l.began.Add(max(idle, Lease)) // earlier leaders knew of other uses
	if _, checked := l.checked[s.ID]; !checked && watched.After(at) {
		l.checked[s.ID] = reasons.Awake{Hindrance: reasons.Unwatched}
	}
	return slices.MaxFunc([]time.Time{at, l.until[s.ID], watched}, time.Time.Compare), why
}

// postpone keeps a service awake for a time.
func (l *loop) postpone(id string, d time.Duration, why reasons.Awake) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checked[id] = why
	if at := time.Now().Add(d); at.After(l.until[id]) {
		l.until[id] = at
	}
}

func (l *loop) forget(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.until, id)
	delete(l.hindered, id)
	delete(l.checked, id)
	delete(l.labeled, id)
}

// use records a use before it wakes the service. If it comes too early to see the first step of falling asleep, the second sees the record.
func (l *loop) use(ctx context.Context, req request) error {
	l.Store.View(func(v *store.View) {
		if s := v.Service(req.Service); s != nil && elastic.Sleeps(s).After > 0 {
			why := reasons.Awake{Hindrance: reasons.Used, Detail: req.Cause, At: time.Now()}
			l.postpone(s.ID, max(elastic.Sleeps(s).After, req.Lease), why)
		}
	})
	return l.wake(ctx, req.Service, req.Cause)
}

func (l *loop) wake(ctx context.Context, id, cause string) error {
	return store.Transact(ctx, l.Store, l.proposer, func(tx *store.Tx) error {
		services.Wake(tx, id, cause)
		return nil
	})
}
