package agent

import (
	"context"

	"github.com/moby/moby/api/types/swarm"
)

// Connected reports whether there is a session with a manager.
func (a *Agent) Connected() bool { return a.managers.current() != "" }

// Manager returns the address of the manager with which there is a session. It waits until there is one, and returns "" if ctx ends
// before.
func (a *Agent) Manager(ctx context.Context) string { return a.managers.await(ctx) }

// AwaitLoss returns when there is no session with a manager, or when ctx ends.
func (a *Agent) AwaitLoss(ctx context.Context) { a.managers.awaitLoss(ctx) }

// AddManager adds a manager, and uses it for the next session. That replaces the list. It cancels an attempt to connect to another
// manager, which takes seconds to time out if that machine is down.
func (a *Agent) AddManager(p swarm.Peer) {
	if a.managers.add(p) {
		signal(a.restart)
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
