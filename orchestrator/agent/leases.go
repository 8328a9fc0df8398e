package agent

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/fence/guard"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Guard stops containers whose leases have run out, also while no agent runs. Package guard implements it.
type Guard interface {
	// Now returns the time on the clock of leases.
	Now() time.Duration
	// Leases returns the leases of the last Set, which an earlier agent may have called.
	Leases() ([]guard.Lease, error)
	// Set replaces the leases. If it returns nil, they are enforced.
	Set([]guard.Lease) error
	// Kill kills the processes that a container still has.
	Kill(container string)
}

// leases holds the leases of this node's fenced tasks, and the requests for them. See package fence.
type leases struct {
	guard Guard
	wake  *tick.Demand

	mu     sync.Mutex
	byTask map[string]*lease
}

// lease is the lease of a task, or the request for it while Stop is zero.
type lease struct {
	guard.Lease
	// enforced is set once the guard knows the lease.
	enforced bool
	// reason is why the last request was not granted.
	reason string
}

func (l *lease) lapsed(now time.Duration) bool { return l.Stop != 0 && now >= l.Stop }

func (l *lease) extend(from time.Duration) {
	l.Stop, l.Kill = from+fence.StopAfter, from+fence.KillAfter
}

func newLeases(g Guard) *leases {
	return &leases{guard: g, wake: tick.NewDemand(), byTask: map[string]*lease{}}
}

// load continues the leases of an earlier agent.
func (ls *leases) load() error {
	if ls.guard == nil {
		return nil
	}
	saved, err := ls.guard.Leases()
	for _, l := range saved {
		ls.byTask[l.Task] = &lease{Lease: l}
		ls.wake.Wake()
	}
	return err
}

// request asks for a task's lease, unless that was done before. A container that may run already gets its deadlines at once, because the
// leader relies on them even if its answer is lost.
func (ls *leases) request(task, container string, mayRun bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byTask[task]
	if l == nil {
		l = &lease{Lease: guard.Lease{Task: task}}
		ls.byTask[task] = l
	}
	if l.Container != container { // a task that has not started may get another container
		l.Container, l.enforced = container, false
		ls.wake.Wake()
	}
	if mayRun && l.Stop == 0 {
		l.extend(ls.guard.Now())
	}
}

// state reports whether a task may start and whether its lease has lapsed. If neither, reason may say why it has to wait.
func (ls *leases) state(task string) (held, lapsed bool, reason string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byTask[task]
	if l == nil {
		return false, false, ""
	}
	lapsed = l.lapsed(ls.guard.Now())
	return l.enforced && !lapsed, lapsed, l.reason
}

// release gives up the lease of a task that has ended, and reports whether it had lapsed. It kills what the engine has lost track of,
// because the next task may start as soon as the managers hear of the end.
func (ls *leases) release(task string) (lapsed bool) {
	ls.mu.Lock()
	l := ls.byTask[task]
	delete(ls.byTask, task)
	ls.mu.Unlock()
	if l == nil {
		return false
	}
	ls.guard.Kill(l.Container)
	ls.wake.Wake()
	return l.lapsed(ls.guard.Now())
}

// list returns copies of all leases and requests.
func (ls *leases) list() []lease {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	var out []lease
	for _, task := range slices.Sorted(maps.Keys(ls.byTask)) {
		out = append(out, *ls.byTask[task])
	}
	return out
}

// update changes the lease of a task, if it still has one.
func (ls *leases) update(task string, change func(*lease)) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l := ls.byTask[task]; l != nil {
		change(l)
	}
}

// record applies the answer to a request that was sent at the given time. unfenced says that the assignment of the task asks for no lease.
func (ls *leases) record(task string, sent time.Duration, answer protocol.LeaseAnswer, unfenced bool) {
	ls.update(task, func(l *lease) {
		switch l.reason = answer.Reason; {
		case !answer.Granted, l.lapsed(ls.guard.Now()): // the guard may have sent the stop signal
		case answer.Unfenced && unfenced:
			delete(ls.byTask, task)
		default:
			l.extend(sent)
		}
	})
}

// enforce passes the leases to the guard, and starts it again if it has died.
func (ls *leases) enforce() error {
	var granted []guard.Lease
	all := ls.list()
	for _, l := range all {
		if l.Stop != 0 {
			granted = append(granted, l.Lease)
		}
	}
	err := ls.guard.Set(granted)
	for _, g := range all {
		ls.update(g.Task, func(l *lease) {
			if l.enforced = err == nil && g.Stop != 0 && l.Container == g.Container; err != nil {
				l.reason = err.Error()
			}
		})
	}
	return err
}
