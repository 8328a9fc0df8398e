// Package enforce applies network policy on a node, with any policy.Filter.
//
// A filter only decides whether to allow new connections. The [Enforcer] handles everything that outlasts a rule
// change. That includes connections that were opened before the change, addresses that pass to another task, and
// containers that still run after the managers have forgotten them.
//
// Without a policy, no connection is tracked, so the first rule takes effect in two steps. In the first step, the
// filter tracks new connections but allows them, while the node finds the existing connections in the containers'
// sockets. In the second step, the filter refuses forbidden connections.
package enforce

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/policy"
)

// Config configures an Enforcer.
type Config struct {
	// Filter gets no grants from the Enforcer.
	Filter policy.Filter
	// Supported returns an error if the kernel cannot run the filter. It is called often.
	Supported func() error
	// Inherited reports whether the filter has the connections of the earlier process. It is called only before the filter has a state.
	Inherited func() bool
	// Watch calls changed when another program has changed the filter, until ctx ends. It is optional.
	Watch   func(ctx context.Context, changed func()) error
	Overlay Overlay
	// Sockets opens the sockets of the container with an address. It returns nil if that does not run. The default asks the kernel.
	Sockets func(policy.Address) (Sockets, error)
	// BalancedInside says that containers translate virtual IPs themselves, so that the filter sees other addresses than their sockets.
	BalancedInside bool
	// Names returns the DNS names for which a workload got an address.
	Names func(*policy.Workload, netip.Addr) []string
	// Share gets each state before the filter does, even if the kernel cannot run that. It is optional.
	Share func(policy.State)
	// Save keeps a state for Restore.
	Save func(policy.State) error
	// Record gets the connections that were refused or have an end in audit mode, and the number of lost ones. It is optional. It must
	// not block.
	Record func(seen []Seen, lost uint64)
	Logger *slog.Logger
}

// Enforcer applies states to a filter. It is safe for concurrent use.
type Enforcer struct {
	cfg     Config
	index   atomic.Pointer[policy.Index] // of the state in the filter
	failure atomic.Pointer[error]
	started *tick.Demand // signals that the filter has a policy

	mu sync.Mutex
	// wanted is the last state of Set or Restore, or nil. restored is that of Restore.
	wanted   *policy.State
	restored policy.State
	// loaded says that the filter has accepted a state from this process. setErr is the result of the last attempt.
	loaded bool
	setErr error
	// lingering says that the filter has containers that wanted does not have.
	lingering bool
	// withdrawn holds since when local addresses that had a policy have been missing from the state.
	withdrawn map[policy.Address]time.Time
	changes   changes
}

// New returns an Enforcer. No container can attach before Restore or Set has succeeded.
func New(cfg Config) *Enforcer {
	if cfg.Sockets == nil {
		cfg.Sockets = kernelSockets(cfg.Overlay)
	}
	e := &Enforcer{cfg: cfg, started: tick.NewDemand(), withdrawn: map[policy.Address]time.Time{}, changes: newChanges()}
	e.index.Store(policy.NewIndex(policy.State{}))
	return e
}

// Restore applies the state that an earlier process has saved. The filter may be of another kind than before.
func (e *Enforcer) Restore(s policy.State) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.wanted, e.restored = &s, s
	return e.apply()
}

// Set applies a state to new connections. A workload without a Kind stands for tasks of a removed service, which keep their last rights.
// While Active is true, the state must have all workloads, even if none of them has a policy.
func (e *Enforcer) Set(s policy.State) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.wanted = &s
	return e.apply()
}

// Settle ends the connections that the last Set has forbidden, and saves the state. That is in force if Settle returns nil.
func (e *Enforcer) Settle() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.settle()
}

// Index returns the state that the filter has. It is never nil.
func (e *Enforcer) Index() *policy.Index { return e.index.Load() }

// Active reports whether there is a policy to enforce.
func (e *Enforcer) Active() bool { return len(e.Index().State.Workloads) > 0 || e.Err() != nil }

// Supported returns an error if this node cannot enforce a policy.
func (e *Enforcer) Supported() error { return e.cfg.Supported() }

// Err returns why the newest state is not in force, or nil. It does not block.
func (e *Enforcer) Err() error {
	if err := e.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// apply gives the filter the wanted state. e.mu is held, as in all unexported methods that do not say otherwise.
func (e *Enforcer) apply() error {
	next := e.complete(*e.wanted)
	if e.cfg.Share != nil {
		e.cfg.Share(next)
	}
	err := e.change(next)
	if e.setErr = err; err != nil {
		e.failure.Store(&err)
	}
	if e.Active() {
		e.started.Wake()
	}
	return err
}

// change replaces the state of the filter so that no allowed connection breaks.
func (e *Enforcer) change(next policy.State) error {
	old := e.Index()
	switch {
	case !Needed(next) || e.Supported() != nil: // such a node gets no container with a policy, and the other end checks its connections
		if e.loaded && len(old.State.Workloads) == 0 && e.setErr == nil {
			return nil
		}
		return e.install(policy.State{})
	case !e.loaded && next.Equal(e.restored) && e.cfg.Inherited(): // a container can forge sockets, so they count only where they must
	case !e.loaded: // an earlier process may have enforced the rules, which a transition would suspend
		x := policy.NewIndex(next)
		e.adopt(x, func(c policy.Connection) bool { return e.judge(x, c).Decision.Verdict() != policy.Refused })
	default:
		if step, needed := transition(old.State, next); needed {
			if err := e.install(step); err != nil {
				return err
			}
			e.adopt(e.Index(), func(c policy.Connection) bool { return e.passesUntracked(old, c) })
		}
	}
	return e.install(next)
}

// passesUntracked reports whether a container may send on a connection that the filter does not track. Otherwise its socket is only an
// attempt to get past the rules, or is left from a connection that they have ended.
func (e *Enforcer) passesUntracked(x *policy.Index, c policy.Connection) bool {
	if c.Inbound {
		c = reverse(c)
	}
	return e.judge(x, c).Decision.Verdict() != policy.Refused
}

func (e *Enforcer) install(s policy.State) error {
	old := e.Index()
	changed := !old.State.Equal(s)
	if changed {
		e.flush()
	}
	if err := e.cfg.Filter.Set(s, nil); err != nil {
		return err
	}
	e.loaded = true
	if changed {
		e.changes.note(old.State, s)
		e.index.Store(policy.NewIndex(s))
	}
	return nil
}

func (e *Enforcer) settle() error {
	if e.setErr != nil || !e.loaded {
		return e.setErr
	}
	s := e.Index().State
	if Needed(*e.wanted) && e.Supported() != nil { // the next process must not admit these containers either
		s = *e.wanted
	}
	err := cmp.Or(wrap("end forbidden connections", e.review()), wrap("save the rules", e.cfg.Save(s)))
	e.failure.Store(&err)
	return err
}

func wrap(action string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	return nil
}
