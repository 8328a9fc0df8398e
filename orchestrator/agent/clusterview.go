package agent

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// clusterView is the state that the managers sent last. It remains while there is no session.
type clusterView struct {
	mu         sync.Mutex
	nodes      map[string]protocol.Node
	keys       [][]byte
	encryption protocol.Encryption // of the nodes' WireGuard keys
	networks   map[string]protocol.Network
	tasks      map[string]protocol.Assignment
	ended      map[string]bool
	exposed    map[string][]uint16 // ports of images by task ID
	vpn        protocol.VPN
	failing    map[string]bool // tasks that fail the check for a primary
	// index is the newest raft index that a manager has sent. staleSince is when a message was
	// first rejected because it was older, or zero.
	index      uint64
	staleSince time.Time
	changed    chan struct{}
	// nodesDigest is the managers' digest of nodes (protocol.Message.NodesDigest), or empty.
	nodesDigest string
}

func newClusterView(saved []protocol.Assignment, index uint64) *clusterView {
	c := &clusterView{
		index:    index,
		nodes:    map[string]protocol.Node{},
		networks: map[string]protocol.Network{},
		tasks:    map[string]protocol.Assignment{},
		ended:    map[string]bool{},
		exposed:  map[string][]uint16{},
		failing:  map[string]bool{},
		changed:  make(chan struct{}),
	}
	for _, a := range saved {
		c.tasks[a.Task.ID] = a
	}
	return c
}

// delta lists the changes of a message that the agent has to act on.
type delta struct {
	// View is set if the data plane needs a new view.
	View bool
	// Set lists the new and changed assignments, Gone the IDs of the removed ones.
	Set  []protocol.Assignment
	Gone []string
	// Full is set if the message replaced all assignments, except those in Later, which remain
	// as they are until a later message.
	Full  bool
	Later []string
	// NetworksGone is set if the engine may have unused networks.
	NetworksGone bool
}

// errMissed is returned for a change of a network that does not follow the revision of this
// node.
var errMissed = errors.New("missed a change of the network")

// apply applies a message. If it returns an error, nothing has changed.
func (c *clusterView) apply(m protocol.Message) (delta, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.Tasks != nil {
		if err := protocol.Complete(m.Tasks.Set); err != nil {
			return delta{}, err
		}
	}
	networks, err := c.networksAfterLocked(m)
	if err != nil {
		return delta{}, err
	}
	d := delta{NetworksGone: len(m.NetworksGone) > 0}
	c.networks = networks
	if len(m.Nodes)+len(m.NodesGone) > 0 {
		c.applyNodesLocked(m)
		d.View = true
	}
	if m.GossipKeys != nil {
		c.keys, d.View = m.GossipKeys, true
	}
	if m.VPN != nil || m.Tasks != nil && m.Tasks.Full {
		c.vpn, d.View = *cmp.Or(m.VPN, &protocol.VPN{}), true
	}
	if m.Encryption != nil {
		c.encryption, d.View = *m.Encryption, true
	}
	if len(m.Networks)+len(m.NetworksGone) > 0 {
		d.View = true
	}
	if m.Tasks != nil {
		c.applyTasksLocked(*m.Tasks, &d)
	}
	if d.View {
		close(c.changed)
		c.changed = make(chan struct{})
	}
	return d, nil
}

func (c *clusterView) applyNodesLocked(m protocol.Message) {
	if m.Tasks != nil && m.Tasks.Full && !m.NodesKept {
		clear(c.nodes)
	}
	c.nodesDigest = m.NodesDigest
	for _, n := range m.Nodes {
		c.nodes[n.ID] = n
	}
	for _, id := range m.NodesGone {
		delete(c.nodes, id)
	}
}

// networksAfterLocked returns the networks after a message. A full message contains all networks.
func (c *clusterView) networksAfterLocked(m protocol.Message) (map[string]protocol.Network, error) {
	out := maps.Clone(c.networks)
	if m.Tasks != nil && m.Tasks.Full {
		clear(out)
	}
	for _, change := range m.Networks {
		n, ok := change.Apply(out[change.ID])
		if !ok {
			return nil, fmt.Errorf("network %s: %w", change.Name, errMissed)
		}
		out[change.ID] = n
	}
	for _, id := range m.NetworksGone {
		delete(out, id)
	}
	return out, nil
}

// checkStale reports whether a message is older than the state that this node has seen, and
// returns the newest index seen. Applying such a message would end tasks that a lagging manager
// does not know yet. After timeout, older messages are accepted, because the cluster may have
// been restored from a backup.
func (c *clusterView) checkStale(m protocol.Message, now time.Time, timeout time.Duration) (seen uint64, stale bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.Tasks == nil || m.Tasks.Index == 0 {
		for _, n := range m.Networks { // a node without tasks still balances connections
			c.index = max(c.index, n.Revision)
		}
		return c.index, false
	}
	if !m.Tasks.Full || m.Tasks.Index >= c.index {
		c.index, c.staleSince = max(c.index, m.Tasks.Index), time.Time{}
		return c.index, false
	}
	if c.staleSince.IsZero() {
		c.staleSince = now
	}
	if now.Sub(c.staleSince) < timeout {
		return c.index, true
	}
	c.index, c.staleSince = m.Tasks.Index, time.Time{}
	return c.index, false
}

func (c *clusterView) applyTasksLocked(t protocol.Tasks, d *delta) {
	c.shareLocked(t.Set)
	d.View, d.Set, d.Gone, d.Full, d.Later = true, t.Set, slices.Clone(t.Remove), t.Full, t.Later
	if t.Full {
		set := map[string]bool{}
		for _, id := range t.Later {
			set[id] = true
		}
		for _, a := range t.Set {
			set[a.Task.ID] = true
		}
		for id := range c.tasks {
			if !set[id] {
				d.Gone = append(d.Gone, id)
			}
		}
	}
	for _, a := range t.Set {
		c.tasks[a.Task.ID] = a
	}
	for _, id := range d.Gone {
		delete(c.tasks, id)
		delete(c.ended, id)
		delete(c.exposed, id)
		delete(c.failing, id)
	}
}

// markEnded marks a task as ended. Its addresses may be assigned to others from then on.
func (c *clusterView) markEnded(taskID string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.tasks[taskID]; ok {
		c.ended[taskID] = true
	}
}

// expose sets the ports that a task's image names.
func (c *clusterView) expose(taskID string, ports []uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.tasks[taskID]; ok && len(ports) > 0 {
		c.exposed[taskID] = ports
	}
}

// setFailing records whether a task fails the check for a primary, and reports whether that is new.
func (c *clusterView) setFailing(taskID string, fails bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.tasks[taskID]
	was := c.failing[taskID]
	if ok {
		c.failing[taskID] = fails
	}
	return ok && was != fails
}

// dropFormerPrimariesLocked takes the connections from tasks of this node that have failed their check or ended. That needs no manager.
func (c *clusterView) dropFormerPrimariesLocked(networks []protocol.Network) {
	for i, n := range networks {
		for j, s := range n.Services {
			if s.Primary != "" && (c.failing[s.Primary] || c.ended[s.Primary]) {
				networks[i].Services = slices.Clone(networks[i].Services)
				networks[i].Services[j].Primary = ""
			}
		}
	}
}

func (c *clusterView) view() View {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := View{GossipKeys: c.keys, Encryption: c.encryption, Exposed: maps.Clone(c.exposed), VPN: c.vpn}
	v.Nodes = slices.SortedFunc(maps.Values(c.nodes), func(a, b protocol.Node) int { return cmp.Compare(a.ID, b.ID) })
	v.Networks = slices.SortedFunc(maps.Values(c.networks), func(a, b protocol.Network) int { return cmp.Compare(a.ID, b.ID) })
	v.Settings = protocol.SettingsOf(v.Networks)
	if len(c.failing) > 0 {
		c.dropFormerPrimariesLocked(v.Networks)
	}
	for _, a := range c.tasks {
		if !c.endedLocked(a) {
			v.Tasks = append(v.Tasks, a)
		}
	}
	slices.SortFunc(v.Tasks, byTaskID)
	return v
}

// knownNodes returns the digest of the nodes for a new session, or "" if there is none.
func (c *clusterView) knownNodes() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodesDigest
}

// isStopping reports whether the managers know that a node is shutting down.
func (c *clusterView) isStopping(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[node].Stopping
}

// assignments returns all assignments, and the raft index that they are from.
func (c *clusterView) assignments() ([]protocol.Assignment, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.tasks), byTaskID), c.index
}

// networkIDs returns the networks that this node needs. That includes networks of assigned
// tasks that the managers have not sent, because they are still to come, or were removed before
// the task has ended. settled is false if there are any of these.
func (c *clusterView) networkIDs() (ids []string, settled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := maps.Clone(c.networks)
	for _, t := range c.tasks {
		if c.endedLocked(t) {
			continue
		}
		for _, att := range t.Task.NetworksAttachments {
			all[att.Network.ID] = protocol.Network{}
		}
	}
	settled = len(all) == len(c.networks)
	for _, t := range c.tasks {
		for _, n := range t.Local {
			if !c.endedLocked(t) {
				all[n.ID] = n
			}
		}
	}
	return slices.Sorted(maps.Keys(all)), settled
}

// endedLocked reports whether a task has ended.
func (c *clusterView) endedLocked(t protocol.Assignment) bool {
	return c.ended[t.Task.ID] || tasklife.Rank(t.Task.Status.State) >= tasklife.Rank(swarm.TaskStateComplete)
}

// network returns a network, whether it is known, and a channel that is closed at the next
// change of the view.
func (c *clusterView) network(id string) (n protocol.Network, known bool, changed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, known = c.networks[id]
	return n, known, c.changed
}

func byTaskID(a, b protocol.Assignment) int { return cmp.Compare(a.Task.ID, b.Task.ID) }
