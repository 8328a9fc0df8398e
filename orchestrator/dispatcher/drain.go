package dispatcher

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/label/egress"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// pathRelayDrained forwards a drain request to the leader.
const pathRelayDrained = "/v1/relay/drained"

// drainPoll is how often a drain checks whether nodes that it waits for went down.
const drainPoll = 50 * time.Millisecond

// waitDrained waits until all nodes have acknowledged that a task is out of their load balancers, or that it is
// starting. After DrainTimeout it returns the nodes that have not.
func (d *Dispatcher) waitDrained(ctx context.Context, req protocol.DrainedRequest) (protocol.DrainedReply, error) {
	begin := d.newDrain
	if req.Starting {
		if err := d.waitApplied(ctx); err != nil {
			return protocol.DrainedReply{}, err
		}
		begin = d.newAnnouncement
	}
	timeout := time.NewTimer(d.cfg.DrainTimeout)
	defer timeout.Stop()
	poll := time.NewTicker(drainPoll)
	defer poll.Stop()
	var dr drain
	for begun := false; ; {
		acked := d.liveness.NextAck() // taken before the check, so that no acknowledgement is missed
		if !begun {
			dr, begun = begin(req.TaskID)
		}
		if begun && !d.stillWaiting(&dr) {
			return protocol.DrainedReply{}, nil
		}
		select {
		case <-ctx.Done():
			return protocol.DrainedReply{}, ctx.Err()
		case <-timeout.C:
			return protocol.DrainedReply{Late: d.lateNodes(dr)}, nil
		case <-acked:
			time.Sleep(d.cfg.Coalesce) //nolint:forbidigo // each acknowledgement wakes all drains
		case <-poll.C:
		}
	}
}

// drain is the state of a wait for one task.
type drain struct {
	// revision is the first one in which the task gets no new connections, or has its endpoints if it is starting.
	revision uint64
	// subscribers are the nodes that may not have this revision yet.
	subscribers []subscriberSet
}

// newDrain returns the drain of a task, or false if the task is still offered to clients.
func (d *Dispatcher) newDrain(task string) (dr drain, withdrawn bool) {
	index, known := d.cache.withdrawnIndex(task)
	d.cfg.Store.View(func(v *store.View) {
		t := v.Task(task)
		if t == nil {
			withdrawn = true
			return
		}
		if state := render.EndpointState(t); state == protocol.EndpointStarting || state == protocol.EndpointServing {
			return
		}
		if withdrawn, dr.revision = true, index; !known {
			dr.revision = store.Version(t)
		}
		for _, n := range d.announcedOn(v, t) {
			dr.subscribers = append(dr.subscribers, d.subscriberCache.at(v, n, dr.revision))
		}
	})
	return dr, withdrawn
}

// newAnnouncement returns the wait until the nodes on a task's overlay networks and its possible gateways know it, or false if it is not assigned yet.
func (d *Dispatcher) newAnnouncement(task string) (dr drain, placed bool) {
	dr.revision = d.cache.announcedIndex(task)
	d.cfg.Store.View(func(v *store.View) {
		t := v.Task(task)
		if placed = t != nil && render.Assigned(t); !placed {
			return
		}
		for _, n := range d.announcedOn(v, t) {
			if !n.Spec.Ingress || egress.Of(v, t) != "" {
				dr.subscribers = append(dr.subscribers, d.subscriberCache.at(v, n, dr.revision))
			}
		}
	})
	return dr, placed
}

// stillWaiting reports whether any node may still connect to the task. It removes the nodes that do
// not from dr, so that repeated calls check each of them once.
func (d *Dispatcher) stillWaiting(dr *drain) (waiting bool) {
	d.cfg.Store.View(func(v *store.View) {
		for i := range dr.subscribers {
			set := &dr.subscribers[i]
			for len(set.nodes) > 0 && !d.behind(v, set.nodes[len(set.nodes)-1], set.network, dr.revision) {
				set.nodes = set.nodes[:len(set.nodes)-1]
			}
			if waiting = len(set.nodes) > 0; waiting {
				return
			}
		}
	})
	return waiting
}

// lateNodes returns the nodes that may still connect to the task.
func (d *Dispatcher) lateNodes(dr drain) []string {
	late := map[string]bool{}
	d.cfg.Store.View(func(v *store.View) {
		for _, set := range dr.subscribers {
			for _, id := range set.nodes {
				if d.behind(v, id, set.network, dr.revision) {
					late[id] = true
				}
			}
		}
	})
	return slices.Sorted(maps.Keys(late))
}

// behind reports whether a node is up and has not acknowledged a revision of a network yet.
func (d *Dispatcher) behind(v *store.View, node, network string, revision uint64) bool {
	return d.liveness.Acked(node, network) < revision && mayConnect(v.Node(node))
}

// subscriberSet has the nodes that know a network.
type subscriberSet struct {
	network string
	// index is the commit at which the set was read.
	index uint64
	nodes []string // shared, must not be modified
}

// subscriberCache caches subscriber sets, because many tasks may leave a network at once.
type subscriberCache struct {
	mu        sync.Mutex
	byNetwork map[string]subscriberSet
}

// at returns the subscribers of a network as of a commit or later.
func (c *subscriberCache) at(v *store.View, n *store.Network, index uint64) subscriberSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	out, known := c.byNetwork[n.ID]
	if !known || out.index < index {
		maps.DeleteFunc(c.byNetwork, func(id string, _ subscriberSet) bool { return v.Network(id) == nil })
		out = subscriberSet{network: n.ID, index: v.Index(), nodes: subscribers(v, n)}
		if c.byNetwork == nil {
			c.byNetwork = map[string]subscriberSet{}
		}
		c.byNetwork[n.ID] = out
	}
	return out
}

// announcedOn returns the networks on which other nodes know a task. The mesh network is one only
// if clients call the task's service at every node.
func (d *Dispatcher) announcedOn(v *store.View, t *store.Task) []*store.Network {
	var out []*store.Network
	for _, a := range t.NetworksAttachments {
		if n := v.Network(a.Network.ID); n != nil && (!n.Spec.Ingress || d.cache.knownEverywhere(t.ServiceID)) {
			out = append(out, n)
		}
	}
	return out
}

// mayConnect reports whether a node can open connections to tasks: it is up or shutting down.
func mayConnect(n *store.Node) bool {
	return n != nil && (n.Status.State == swarm.NodeStateReady || n.Status.State == swarm.NodeStateDisconnected)
}

// subscribers returns the nodes that know a network and are up.
func subscribers(v *store.View, n *store.Network) []string {
	var out []string
	if n.Spec.Ingress {
		for _, node := range v.Nodes() {
			if mayConnect(node) {
				out = append(out, node.ID)
			}
		}
		return out
	}
	seen := map[string]bool{}
	for _, t := range v.TasksOnNetwork(n.ID) {
		if render.Live(t) && !seen[t.NodeID] && mayConnect(v.Node(t.NodeID)) {
			seen[t.NodeID] = true
			out = append(out, t.NodeID)
		}
	}
	return out
}

// handleDrained answers when no node opens new connections to the task any more.
func (d *Dispatcher) handleDrained(ctx context.Context, req protocol.DrainedRequest) (reply protocol.DrainedReply, _ error) {
	peer := rpc.Peer(ctx)
	d.liveness.Heartbeat(peer.NodeID)
	if !store.IsID(req.TaskID) { // checked here, because the ID of an unknown task is sent to the leader
		return reply, rpc.Errorf(errdefs.ErrInvalidArgument, "invalid ID of a task: %.100q", req.TaskID)
	}
	if err := d.checkDrain(peer.NodeID, req); err != nil {
		return reply, err
	}
	unlock, err := d.drainLocks.lock(ctx, req.TaskID) // a drain takes up to DrainTimeout
	if err != nil {
		return reply, err
	}
	defer unlock()
	return d.askDrained(ctx, req)
}

// checkDrain returns an error if a node may not wait for a task. It may wait for the start of its attachments, too.
func (d *Dispatcher) checkDrain(node string, req protocol.DrainedRequest) (err error) {
	d.cfg.Store.View(func(v *store.View) {
		switch t := v.Task(req.TaskID); {
		case !req.Starting:
			err = checkOwner(t, node)
		case t == nil || t.NodeID != node:
			err = rpc.Errorf(errdefs.ErrPermissionDenied, "task %s does not run on node %s", req.TaskID, node)
		}
	})
	return err
}

// askDrained waits for the drain on the leader, which has the acknowledgements of all nodes.
func (d *Dispatcher) askDrained(ctx context.Context, req protocol.DrainedRequest) (protocol.DrainedReply, error) {
	_, addr, me := d.cfg.Leader()
	if me {
		return d.waitDrained(ctx, req)
	}
	leader := func() (rpc.Caller, string) { return d.cfg.Caller, addr }
	return rpc.OnLeader[protocol.DrainedReply](ctx, leader, pathRelayDrained, req, d.cfg.DrainTimeout+time.Second)
}

// handleRelayDrained handles a drain request that another manager forwards to the leader.
func (d *Dispatcher) handleRelayDrained(ctx context.Context, req protocol.DrainedRequest) (reply protocol.DrainedReply, _ error) {
	if _, _, me := d.cfg.Leader(); !me {
		return reply, rpc.Errorf(errdefs.ErrUnavailable, "this manager is not the leader")
	}
	return d.waitDrained(ctx, req)
}
