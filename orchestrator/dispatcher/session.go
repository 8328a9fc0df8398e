package dispatcher

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Reasons for which a manager ends a session.
var (
	errStopped  = rpc.Errorf(errdefs.ErrUnavailable, "this manager is shutting down")
	errReplaced = rpc.Errorf(errdefs.ErrUnavailable, "the node opened another session")
	errBehind   = rpc.Errorf(errdefs.ErrUnavailable, "the node has missed too many changes of other nodes")
	errCutOff   = rpc.Errorf(errdefs.ErrUnavailable, "this manager cannot reach the leader")
)

// session is the message stream to one node.
type session struct {
	node string
	// openedAt is the newest commit that the cache had applied when the session opened.
	openedAt uint64
	// since is when it opened. Earlier acknowledgements say nothing about policy.
	since time.Time
	wake  chan struct{}
	// hurry gets a value beside wake if the change is more urgent than those that the session was woken for before.
	hurry  chan struct{}
	cancel context.CancelCauseFunc
	// cannotFilter is set if the node cannot enforce network policy.
	cannotFilter atomic.Bool
	// entry is set if devices may enter at the node, which then needs the networks of their stacks.
	entry atomic.Bool

	mu      sync.Mutex
	pending pending
	// networkSince has the networks that the node knows, and when it was first sent them.
	networkSince map[string]time.Time
	// needed is the result of neededNetworks, or nil if a commit may have changed it.
	needed []*store.Network
	// tunnels are invitations that were not sent yet.
	tunnels []protocol.Tunnel
	// policyAt has the newest commit that changed policies, by network. resetAt is the index up to which commits were missed.
	policyAt map[string]uint64
	resetAt  uint64

	// The fields below are what the node was sent. Only the handler's goroutine uses them.

	started  bool
	period   time.Duration // of heartbeats
	tasks    map[string]sentTask
	networks map[string]subscription
	// tasksOnNetwork has the number of the node's live tasks by network ID.
	tasksOnNetwork map[string]int
	vpn            protocol.VPN
	// nodesDigest is SessionRequest.NodesDigest.
	nodesDigest string
	// rosterPosition is the position in the log of the roster.
	rosterPosition uint64
	// common belongs to the last message of next.
	common commonParts
}

// pending lists what commits changed for a node since its last message, so that the next message
// costs as much as there are changes, not as much as the node has.
type pending struct {
	// index is the newest commit that may have changed the node's own tasks.
	index uint64
	// ownPolicy is the newest commit that may have changed their policies.
	ownPolicy uint64
	// If all is set, every task may have changed, and otherwise those in tasks.
	all             bool
	tasks, networks map[string]bool
	urgency         urgency
	// vpn says that the devices or their entry may have changed.
	vpn bool
}

func newSession(node string, openedAt uint64, cancel context.CancelCauseFunc) *session {
	return &session{
		node: node, openedAt: openedAt, cancel: cancel, pending: pending{index: openedAt, all: true},
		wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1), networkSince: map[string]time.Time{}, policyAt: map[string]uint64{},
		tasks: map[string]sentTask{}, networks: map[string]subscription{}, tasksOnNetwork: map[string]int{},
	}
}

// wakeUpLocked wakes the session for a change. The caller holds s.mu.
func (s *session) wakeUpLocked(u urgency) {
	tick.Wake(s.wake)
	if u > s.pending.urgency {
		s.pending.urgency = u
		tick.Wake(s.hurry)
	}
}

func (s *session) urgency() urgency {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pending.urgency
}

// markAll records that a commit may have changed every task of the node.
func (s *session) markAll(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending.index, s.pending.all = max(s.pending.index, index), true
	s.resetAt, s.needed = index, nil
	s.wakeUpLocked(ofNetworks)
}

// apply records what a commit changed for the node, and wakes the session if it did.
func (s *session) apply(index uint64, changes *changeSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(changes.nodes) > 0 {
		s.wakeUpLocked(ofNodes)
	}
	if len(changes.networkObjects) > 0 || changes.clusterKeys {
		s.wakeUpLocked(ofNetworks)
		s.needed = nil
	}
	if changes.devices || changes.floating || s.entry.Load() && changes.credentials {
		s.pending.vpn = true
	}
	if s.pending.vpn || s.entry.Load() && len(changes.services) > 0 {
		s.wakeUpLocked(ofNetworks)
	}
	// Names of tasks may contain the node's hostname.
	if changes.nodes[s.node] || changes.restricted && s.cannotFilter.Load() {
		s.wakeUpLocked(ofTasks)
		s.pending.index, s.pending.all = max(s.pending.index, index), true
	}
	if own := changes.tasksByNode[s.node]; len(own) > 0 {
		s.wakeUpLocked(ofTasks)
		s.pending.index, s.needed = max(s.pending.index, index), nil
		s.pending.tasks = addTo(s.pending.tasks, own...)
		if changes.policy {
			s.pending.ownPolicy = index
		}
	}
	for id := range changes.staleFeeds {
		if _, knows := s.networkSince[id]; knows {
			s.wakeUpLocked(ofNetworks)
			s.pending.networks = addTo(s.pending.networks, id)
			if changes.sleep {
				s.wakeUpLocked(ofSleep)
			}
			if changes.policy {
				s.policyAt[id] = index
				s.wakeUpLocked(ofTasks)
			}
		}
	}
}

// addTo adds IDs to a set, which may be nil, and returns the set.
func addTo(set map[string]bool, ids ...string) map[string]bool {
	if set == nil {
		set = make(map[string]bool, len(ids))
	}
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// takePending returns and clears the pending changes.
func (s *session) takePending() pending {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.pending
	s.pending = pending{index: out.index, ownPolicy: out.ownPolicy}
	return out
}

func (s *session) invite(t protocol.Tunnel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tunnels = append(s.tunnels, t)
	s.wakeUpLocked(ofTasks)
}

func (s *session) takeTunnels() []protocol.Tunnel {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.tunnels
	s.tunnels = nil
	return out
}

// neededNetworks returns the networks that the node must know after the commits that the session has applied, whether or not they were
// sent. Managers ask for those of all nodes again and again while a change of policy spreads.
func (s *session) neededNetworks(v *store.View) []*store.Network {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.needed == nil {
		s.needed = render.NetworksOf(v, s.node)
	}
	return s.needed
}

// knownSince returns the time when the node was first sent a network, or now if it was not.
func (s *session) knownSince(network string, now time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, known := s.networkSince[network]; known {
		return t
	}
	return now
}

// next returns a message with all changes since the last one, or nil if there are none. It assumes
// that the message will be sent.
func (s *session) next(v *store.View, c *cache) *protocol.Message {
	c.commitMu.RLock()
	defer c.commitMu.RUnlock()
	p := s.takePending()
	if p.all {
		p.tasks = addTo(nil, slices.Collect(maps.Keys(s.tasks))...)
		for _, t := range v.TasksOnNode(s.node) {
			p.tasks[t.ID] = true
		}
	}
	tasks := s.nextTasks(v, p)
	roster, position, ok := s.nextRoster(v, c)
	if !ok {
		s.cancel(errBehind)
		return nil
	}
	s.rosterPosition, s.common = position, commonParts{roster: roster}
	m := roster.Value
	m.Tasks, m.VPN = tasks, s.nextVPN(v, p)
	m.Networks, m.NetworksGone = s.nextNetworks(v, c, p)
	m.Tunnels = s.takeTunnels()
	s.started = true
	if reflect.ValueOf(&m).Elem().IsZero() {
		s.common = commonParts{}
		return nil
	}
	return &m
}

// nextVPN returns the devices if they have changed, or else nil.
func (s *session) nextVPN(v *store.View, p pending) *protocol.VPN {
	if !p.vpn && !p.all {
		return nil
	}
	next := render.VPN(v, s.node)
	if reflect.DeepEqual(next, s.vpn) {
		return nil
	}
	s.vpn = next
	s.entry.Store(next.PrivateKey != nil)
	return &next
}

// nextRoster returns what the node lacks of the roster, like cache.rosterSince.
func (s *session) nextRoster(v *store.View, c *cache) (m *changelog.Delta[protocol.Message], position uint64, ok bool) {
	if s.started {
		return c.rosterSince(v, s.rosterPosition)
	}
	m, position = c.firstRoster(v, s.nodesDigest)
	return m, position, true
}

// send sends the last message of next, or a heartbeat.
func (s *session) send(to *rpc.Sender, m protocol.Message) error {
	common := s.common
	if common.roster == nil {
		return to.Send(m)
	}
	s.common = commonParts{} // the node may stay connected for months
	for _, part := range protocol.CutFiles(m.Tasks) {
		if err := to.Send(protocol.Message{File: &part}); err != nil {
			return err
		}
	}
	parts, err := common.encode(m)
	if err != nil {
		return err
	}
	return to.SendParts(parts)
}

// requiredNetworks returns the networks that the node must know: the mesh network first, then those
// of its live tasks and of devices.
func (s *session) requiredNetworks(v *store.View) []*store.Network {
	mesh := render.IngressNetwork(v)
	out := make([]*store.Network, 0, len(s.tasksOnNetwork)+1)
	ids := slices.AppendSeq(render.DeviceNetworks(v, s.vpn), maps.Keys(s.tasksOnNetwork))
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if n := v.Network(id); n != nil && n.Ready && n != mesh {
			out = append(out, n)
		}
	}
	if mesh != nil {
		out = slices.Insert(out, 0, mesh)
	}
	return out
}

func (s *session) nextNetworks(v *store.View, c *cache, p pending) (set []protocol.NetworkChange, gone []string) {
	wanted := map[string]time.Time{}
	for _, n := range s.requiredNetworks(v) {
		wanted[n.ID] = s.knownSince(n.ID, c.clock())
		old, known := s.networks[n.ID]
		if known && !p.all && !p.networks[n.ID] && !(n.Spec.Ingress && len(p.tasks) > 0) {
			continue
		}
		change, next, changed := c.update(v, n, s, p, old)
		s.networks[n.ID] = next
		if changed {
			set = append(set, change.NetworkChange)
			s.common.networks = append(s.common.networks, change.common)
		}
	}
	for id := range s.networks {
		if _, stays := wanted[id]; !stays {
			delete(s.networks, id)
			gone = append(gone, id)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.networkSince = wanted
	for _, id := range gone {
		delete(s.policyAt, id)
	}
	return set, gone
}
