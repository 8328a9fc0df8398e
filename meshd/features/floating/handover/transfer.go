package handover

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/meshd/meshd/ipvs"
)

// step says how far a connection has moved.
type step uint8

const (
	staying step = iota
	// disowned connections are unknown to their task's node, or belong to an earlier holder there. So are those whose ports
	// another connection has on the holder, and closing ones that it refuses. This node may never see their end.
	disowned
	adopted
	// followed connections do not need this node any more.
	followed
)

// maxUnverified limits the UDP flows and closing connections that move, the most recent ones first. Anybody can make many of them, and
// they would displace open connections on the new holder.
const maxUnverified = 16384

// toHolder stands for the outgoing connections where the others have their task's node.
const toHolder = ""

// transfer starts moving connections to a node, separately for each task's node, so that one that does not respond delays no other. Their
// responses follow only once the address is released.
func (d *drainer) transfer(ctx context.Context, s inventory, to string, released bool) *sync.WaitGroup {
	slices.SortFunc(s.balanced, func(a, b ipvs.Connection) int {
		return cmp.Or(cmp.Compare(a.Phase, b.Phase), cmp.Compare(a.Idle, b.Idle))
	})
	var running sync.WaitGroup
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.returning() {
		return &running
	}
	for node, list := range d.due(s, released) {
		if d.drain.busy[node] {
			continue
		}
		d.drain.busy[node] = true
		running.Go(func() {
			var err error
			for batch := range slices.Chunk(list, maxBatch) {
				if err = d.send(ctx, batch, node, to, released); err != nil {
					break
				}
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			d.failure = cmp.Or(err, d.failure)
			delete(d.drain.busy, node)
		})
	}
	return &running
}

// returning reports whether the address is coming back, or the drain has ended. d.mu must be held.
func (d *drainer) returning() bool {
	m := d.moves[d.addr]
	return m == nil || m.Drain != d.drain || m.draining() && len(m.Relays) > 0
}

// obsolete takes the connections out of s whose entries this node does not need. Clients reuse their ports. After a further move, such an
// entry would take relayed packets that are meant for another former holder.
func (d *drainer) obsolete(s *inventory, movedAgain bool) (list []ipvs.Connection) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.returning() {
		return nil
	}
	s.balanced = slices.DeleteFunc(s.balanced, func(x ipvs.Connection) bool {
		step, closing := d.drain.steps[x.Translation], x.Phase > ipvs.Open
		ended := closing && (movedAgain || step == followed || step == disowned && x.Idle >= linkSettle)
		over := step != adopted && (!alive(x) || ended || step == followed && x.Idle > linkSettle)
		if over {
			list = append(list, x)
		}
		return over
	})
	return list
}

// due returns the connections whose next step is due, by the node of their task. It drops the steps of those that are gone. d.mu must be held.
func (d *drainer) due(s inventory, released bool) map[string][]ipvs.Connection {
	out, steps, unproven := map[string][]ipvs.Connection{}, map[ipvs.Translation]step{}, 0
	for _, x := range s.balanced {
		step := d.drain.steps[x.Translation]
		steps[x.Translation] = step
		// TCP waits for the switch, after which it is relayed. Before that, a client could close a connection and use its port again.
		movable := alive(x) && x.Phase != ipvs.Opening && (released || x.Protocol == ipvs.UDP)
		if movable && (x.Protocol == ipvs.UDP || x.Phase != ipvs.Open) {
			unproven++
			movable = unproven <= maxUnverified
		}
		// An adopted connection follows also if it has ended. Its ports would be unusable otherwise.
		if node := s.tasks[x.Backend.Addr()]; step < adopted && movable || step == adopted && released {
			out[node] = append(out[node], x)
		}
	}
	for _, x := range s.outgoing {
		// Until the switch, a task on the new holder needs the entry that a transfer replaces.
		movable := alive(x) && (released || s.tasks[x.Client.Addr()] != d.drain.To)
		if steps[x.Translation] = d.drain.steps[x.Translation]; steps[x.Translation] != followed && movable {
			out[toHolder] = append(out[toHolder], x)
		}
	}
	if s.tasks != nil {
		d.drain.steps = steps
	}
	return out
}

// send takes connections of the tasks on a node through their steps.
func (d *drainer) send(ctx context.Context, list []ipvs.Connection, node, to string, released bool) error {
	type request struct {
		node, path    string
		done, skipped step
	}
	requests := []request{{node, pathShare, staying, disowned}, {to, pathAdopt, adopted, staying}}
	if node == toHolder {
		requests = []request{{to, pathEgress, followed, staying}}
	} else if released {
		// On a slow node, the entries of the first two steps can expire before this one. Only the next share tells whether the connection is unknown.
		requests = append(requests, request{node, pathFollow, followed, staying})
	}
	for _, r := range requests {
		res, err := d.call(ctx, r.node, r.path, message{Addr: d.addr, To: to, Connections: list})
		if err != nil {
			return err
		}
		if list = d.record(list, res, r.done, r.skipped); len(list) == 0 {
			break
		}
	}
	return nil
}

// record notes the result of a request, and returns the connections for which it has succeeded. The other node cannot add any.
func (d *drainer) record(sent []ipvs.Connection, res message, done, skipped step) (list []ipvs.Connection) {
	succeeded := make(map[ipvs.Translation]bool, len(res.Connections))
	for _, x := range res.Connections {
		succeeded[x.Translation] = true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range sent {
		switch {
		case succeeded[x.Translation]:
			if list = append(list, x); done != staying || d.drain.steps[x.Translation] != disowned { // the holder may refuse it again
				d.drain.steps[x.Translation] = done
			}
			if done == followed && x.Phase == ipvs.Open {
				d.moved++
			}
		case x.Phase > ipvs.Open || slices.Contains(res.Callers, callerOf(x)):
			d.drain.steps[x.Translation] = disowned
		default:
			d.drain.steps[x.Translation] = skipped
		}
	}
	return list
}
