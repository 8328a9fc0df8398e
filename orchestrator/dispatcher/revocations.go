package dispatcher

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Revocation is a change that takes access away. It concerns all nodes, because managers forget the tasks of those that are down.
type Revocation struct {
	// Names has the changed object first, and then what else selects it, as KIND/NAME. It is empty for the changes that this manager has
	// not seen, because it has started since.
	Names []string
	// Networks are the IDs of the networks that carry the change, beside the ingress network.
	Networks []string
	// Waits reports whether a control loop has yet to complete the change, for all nodes or for some. It may be nil.
	Waits func(*store.View) (all bool, nodes []string) `json:"-"`
	Time  time.Time
	// Missing are the nodes that are not known to hold it.
	Missing []protocol.MissingNode
}

// maxRevocations limits the list while a node stays away. The oldest ones are merged into one without names.
const maxRevocations = 1000

// revocations has those that are not in force yet. Every manager follows all of them, so a new leader has nothing to learn.
type revocations struct {
	follower sync.WaitGroup
	restored bool // some are from the file, and the store may be older than they are; the follower owns it

	mu        sync.Mutex
	open      []*Revocation // oldest first
	saved     []byte        // the content of Config.RevocationsFile
	following bool
	hurry     func() // ends the pause of the follower; may be nil
}

// Revocations returns those that were committed before the call and are not in force yet. It asks no other node.
func (d *Dispatcher) Revocations(ctx context.Context) (out []Revocation, _ error) {
	err := d.waitApplied(ctx)
	d.revoked.mu.Lock()
	defer d.revoked.mu.Unlock()
	if d.revoked.hurry != nil {
		d.revoked.hurry()
	}
	for _, r := range d.revoked.open {
		out = append(out, *r)
	}
	return out, err
}

// observeRevocations records what the events of a commit take away, and reports whether there is anything.
func (d *Dispatcher) observeRevocations(ctx context.Context, v *store.View, events []store.Event) bool {
	if d.cfg.Revokes == nil {
		return false
	}
	found := d.cfg.Revokes(v, events)
	if len(found) == 0 && events != nil { // at the start, those from the file need the follower too
		return false
	}
	var all []protocol.MissingNode
	for _, n := range v.Nodes() {
		all = append(all, protocol.MissingNode{ID: n.ID, Hostname: n.Hostname(), Reason: protocol.NodePending})
	}
	d.revoked.mu.Lock()
	defer d.revoked.mu.Unlock()
	for _, r := range found {
		r.Time, r.Missing = time.Now(), all
		replaced := func(o *Revocation) bool {
			return slices.Equal(o.Names, r.Names) && slices.Equal(o.Networks, r.Networks)
		}
		d.revoked.open = append(slices.DeleteFunc(d.revoked.open, replaced), &r)
	}
	if extra := len(d.revoked.open) - maxRevocations; extra > 0 {
		d.revoked.open = slices.Replace(d.revoked.open, 0, extra+1, &Revocation{Time: d.revoked.open[extra].Time, Missing: all})
	}
	if d.revoked.hurry != nil {
		d.revoked.hurry()
	}
	if !d.revoked.following {
		d.revoked.following = true
		d.revoked.follower.Go(func() { d.followRevocations(ctx) })
	}
	return true
}

// followRevocations runs while there are some. It does not wait for a client to ask, because a node may hold a change and die later.
func (d *Dispatcher) followRevocations(ctx context.Context) {
	const shortest, longest, partOfAge = 50 * time.Millisecond, 30 * time.Second, 8
	for took := shortest; tick.Sleep(ctx, max(shortest, took)); {
		pause, hurry := context.WithCancel(ctx)
		d.revoked.mu.Lock()
		open := slices.Clone(d.revoked.open)
		d.revoked.following, d.revoked.hurry = len(open) > 0, hurry
		d.revoked.mu.Unlock()
		if len(open) == 0 {
			hurry()
			return
		}
		began := time.Now()
		d.confirm(ctx, open)
		took = time.Since(began)
		tick.Sleep(pause, min(time.Since(open[len(open)-1].Time)/partOfAge, longest))
		hurry()
	}
}

// confirm judges the missing nodes again. It reads the store before the acknowledgements, so that those are never about an older state.
func (d *Dispatcher) confirm(ctx context.Context, open []*Revocation) {
	// Until the store has caught up, a node that it lacks would count as removed.
	if d.revoked.restored && d.cfg.Barrier != nil && d.cfg.Barrier(ctx) != nil {
		return
	}
	d.revoked.restored = false
	c := census{nodes: map[string]*store.Node{}}
	allWait, someWait := make([]bool, len(open)), make([][]string, len(open))
	for i, r := range open {
		d.cfg.Store.View(func(v *store.View) {
			if n := v.Ingress(); n != nil {
				c.ingress = n.ID
			}
			reached := false
			for _, m := range r.Missing {
				c.nodes[m.ID] = v.Node(m.ID)
				reached = reached || placement.Reached(c.nodes[m.ID])
			}
			if allWait[i] = !reached; reached && r.Waits != nil { // a node that returns meanwhile waits for the next round
				allWait[i], someWait[i] = r.Waits(v)
			}
		})
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(c.nodes)), placement.Reached) {
		c.acks, _ = d.allPolicyAcks(ctx) // without a leader, all nodes are silent
	}
	d.revoked.mu.Lock()
	defer d.revoked.mu.Unlock()
	for i, r := range open {
		missing := map[string]protocol.MissingNode{}
		for _, m := range r.Missing {
			n := c.nodes[m.ID]
			if n == nil || !placement.Reached(n) && (n.Stopping || n.Why() == reasons.Left) {
				continue // it serves nothing until a manager sends it the state
			}
			switch {
			case slices.Contains(someWait[i], n.ID):
				missing[n.ID] = protocol.MissingNode{ID: n.ID, Hostname: n.Hostname(), Reason: protocol.NodeUpdating}
			case allWait[i] || c.acks[n.ID].ProxyBehind:
				missing[n.ID] = protocol.MissingNode{ID: n.ID, Hostname: n.Hostname(), Reason: protocol.NodePending}
			}
			for _, network := range append([]string{c.ingress}, r.Networks...) {
				c.judge(n, network, missing)
			}
		}
		r.Missing = sortMissing(missing)
	}
	d.revoked.open = slices.DeleteFunc(d.revoked.open, func(r *Revocation) bool { return len(r.Missing) == 0 })
	d.saveRevocations()
}
