package agent

import (
	"github.com/containerd/errdefs"

	"context"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
)

// managerPool holds the known managers and the one that the node has a session with.
type managerPool struct {
	mu    sync.Mutex
	known []swarm.Peer
	// connected is the address of the manager with the session, or empty.
	connected string
	// picked is the address of the last attempt to open a session.
	picked string
	// next is the address for the next session, or empty if any manager will do.
	next string
	// changed is closed when connected changes.
	changed chan struct{}
}

func newManagerPool(managers []swarm.Peer) *managerPool {
	return &managerPool{known: managers, changed: make(chan struct{})}
}

func (p *managerPool) setConnected(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.connected = addr
	close(p.changed)
	p.changed = make(chan struct{})
}

// awaitSession waits until there is a session, or until there is none. It returns the manager's address, or "" if there is no session or
// ctx ends.
func (p *managerPool) awaitSession(ctx context.Context, want bool) string {
	for {
		p.mu.Lock()
		addr, changed := p.connected, p.changed
		p.mu.Unlock()
		if (addr != "") == want {
			return addr
		}
		select {
		case <-ctx.Done():
			return ""
		case <-changed:
		}
	}
}

func (p *managerPool) current() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.connected
}

// replace sets the list of managers and reports whether it has changed.
func (p *managerPool) replace(managers []swarm.Peer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Equal(p.known, managers) {
		return false
	}
	p.known = managers
	return true
}

// pick chooses a manager for the next session: this node's own if possible, otherwise a random
// one. It avoids the manager that has just failed if there is another.
func (p *managerPool) pick(self, failed string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.picked = p.pickLocked(self, failed)
	return p.picked
}

func (p *managerPool) pickLocked(self, failed string) string {
	if addr := p.next; addr != "" {
		p.next = ""
		return addr
	}
	var others []string
	for _, m := range p.known {
		if m.Addr == failed || m.Addr == "" {
			continue
		}
		if m.NodeID == self {
			return m.Addr
		}
		others = append(others, m.Addr)
	}
	if len(others) == 0 {
		if failed == "" || len(p.known) == 0 {
			return ""
		}
		return failed
	}
	return others[rand.IntN(len(others))]
}

// Connected reports whether there is a session with a manager.
func (a *Agent) Connected() bool { return a.managers.current() != "" }

// MayBeClone reports whether the machine has a new address, at which no manager has accepted it yet.
func (a *Agent) MayBeClone() bool { return a.cfg.Moved && !a.accepted.Load() }

// Session returns the address of the manager with which there is a session, or "" if there is none.
func (a *Agent) Session() string { return a.managers.current() }

// Manager returns the address of the manager with which there is a session. It waits until there is one, and returns "" if ctx ends
// before.
func (a *Agent) Manager(ctx context.Context) string { return a.managers.awaitSession(ctx, true) }

// AwaitLoss returns when there is no session with a manager, or when ctx ends.
func (a *Agent) AwaitLoss(ctx context.Context) { a.managers.awaitSession(ctx, false) }

// AddManager adds a manager, and uses it for the next session. That replaces the list. It cancels an attempt to connect to another
// manager, which takes seconds to time out if that machine is down.
func (a *Agent) AddManager(p swarm.Peer) {
	if a.managers.add(p) {
		tick.Wake(a.restart)
	}
}

// add adds a manager in place of those with the same node ID or address. It reports whether the node is trying to reach another one.
func (p *managerPool) add(m swarm.Peer) (triesOther bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	known := []swarm.Peer{m}
	for _, o := range p.known {
		if o.NodeID != m.NodeID && o.Addr != m.Addr {
			known = append(known, o)
		}
	}
	p.known, p.next = known, m.Addr
	return p.connected == "" && p.picked != m.Addr
}

var errNoManager = errdefs.ErrUnavailable.WithMessage("this node is not connected to a manager")

// Call sends a request to the manager of the current session.
func (a *Agent) Call(ctx context.Context, path string, in, out any) error {
	addr := a.managers.current()
	if addr == "" {
		return errNoManager
	}
	return a.cfg.Client.Call(ctx, addr, path, in, out)
}
