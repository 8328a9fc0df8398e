// Package membertest provides a fake node and a fake control plane for tests.
package membertest

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/dispatcher"
	"github.com/meshd/meshd/orchestrator/journal"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// New returns a manager and its control plane, with a swarm of two nodes that has only the ingress network.
func New(t testing.TB) (*Node, *Control) {
	t.Helper()
	st, p := storetest.New()
	c := &Control{Proposer: p, store: st, journal: journal.New(st)}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = c.journal.Run(ctx) // runs until the test ends
	}()
	t.Cleanup(func() { cancel(); <-done })
	c.seed(t)
	c.allocate(t)
	return &Node{control: c, status: member.Status{
		State: swarm.LocalNodeStateActive, NodeID: "node1id", NodeAddr: "192.0.2.1",
		Managers: []swarm.Peer{{NodeID: "anotherid", Addr: "192.0.2.2:2377"}, {NodeID: "node1id", Addr: "192.0.2.1:2377"}},
	}}, c
}

// Node is a fake member.Node. Tests set its state and the results of its methods.
type Node struct {
	mu      sync.Mutex
	status  member.Status
	control member.Control
	left    bool

	InitErr, JoinErr, LeaveErr error
	// IsShutDown is set by ShutDown.
	IsShutDown bool

	// RestoredState and RestoredAs are the arguments of Restore, which returns RestoreErr.
	RestoredState *store.Store
	RestoredAs    member.RestoreRequest
	RestoreErr    error

	// Attached holds the requests that Attach got. Attach returns Plan and AttachErr.
	Attached  []protocol.AttachRequest
	Plan      agent.AttachmentPlan
	AttachErr error
}

// Status implements member.Node.
func (n *Node) Status() member.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.status
}

// Init implements member.Node.
func (n *Node) Init(context.Context, swarm.InitRequest) (string, error) {
	if n.InitErr != nil {
		return "", n.InitErr
	}
	return "node1id", nil
}

// Attach implements member.Node.
func (n *Node) Attach(_ context.Context, r protocol.AttachRequest) (agent.AttachmentPlan, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.Attached = append(n.Attached, r)
	return n.Plan, n.AttachErr
}

// Join implements member.Node.
func (n *Node) Join(context.Context, swarm.JoinRequest) error { return n.JoinErr }

// ShutDown implements member.Node.
func (n *Node) ShutDown(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.IsShutDown = true
	return nil
}

// Leave implements member.Node.
func (n *Node) Leave(context.Context, bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.left = n.LeaveErr == nil
	return n.LeaveErr
}

// Restore implements member.Node.
func (n *Node) Restore(_ context.Context, state *store.Store, r member.RestoreRequest) (member.Restored, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.RestoredState, n.RestoredAs = state, r
	return member.Restored{NodeID: "node1id"}, n.RestoreErr
}

// Unlock implements member.Node.
func (n *Node) Unlock(_ context.Context, key string) error {
	if key != "right" {
		return errdefs.ErrUnauthenticated.WithMessage("invalid key provided")
	}
	n.SetState(swarm.LocalNodeStateActive, n.control)
	return nil
}

// Manager implements member.Node.
func (n *Node) Manager() (member.Control, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.control, n.control != nil
}

// SetState changes the node's state and its control plane. c is nil unless the node is a manager.
func (n *Node) SetState(st swarm.LocalNodeState, c member.Control) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.status.State, n.control = st, c
}

// Control is a manager over a store without raft.
type Control struct {
	*storetest.Proposer
	store      *store.Store
	journal    *journal.Journal
	BarrierErr error
	// FeatureParts are the parts beside the Control itself, which is a member.Waker.
	FeatureParts []any
	// Barriers counts the calls of Barrier.
	Barriers atomic.Int64
	// JustStarted is the opposite of the result of HasCaughtUp.
	JustStarted bool
	// WithoutLeader is the result of Leaderless.
	WithoutLeader time.Duration
	Tunnels       Tunnels
	Silent        []string // managers that do not answer, see Without
	WithoutErr    error
	Enforced      protocol.Enforcement
	// Revoked are the names of a revocation that node3 lacks, and RevokedAgo its age.
	Revoked    []string
	RevokedAgo time.Duration
}

// Parts implements member.Control.
func (c *Control) Parts() []any { return append([]any{c}, c.FeatureParts...) }

// Probe implements member.Control.
func (c *Control) Probe(ctx context.Context) consensus.Rest {
	rest, _ := c.Without(ctx, "")
	return rest
}

// Without implements member.Control.
func (c *Control) Without(_ context.Context, id string) (consensus.Rest, error) {
	rest := consensus.Rest{Silent: c.Silent}
	c.store.View(func(v *store.View) {
		for _, n := range v.Nodes() {
			if n.ID != id && n.Spec.Role == swarm.NodeRoleManager {
				rest.Voters++
			}
		}
	})
	return rest, c.WithoutErr
}

// HasLeft reports whether the node has left its swarm since the last call.
func (n *Node) HasLeft() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	was := n.left
	n.left = false
	return was
}

// Tunnels maps the IDs of connected nodes to the addresses of servers that answer for them.
type Tunnels map[string]string

// RoundTrip implements http.RoundTripper.
func (t Tunnels) RoundTrip(r *http.Request) (*http.Response, error) {
	addr, ok := t[r.URL.Host]
	if !ok {
		return nil, fmt.Errorf("node %s is not connected to any manager", r.URL.Host)
	}
	r = r.Clone(r.Context())
	r.URL.Host = addr
	return http.DefaultTransport.RoundTrip(r)
}

// Lags implements member.Control.
func (c *Control) Lags(context.Context) ([]string, []dispatcher.Lag, error) {
	return []string{"node1"}, []dispatcher.Lag{{Node: "node1", Network: "front", Held: 3, Revision: 4}}, nil
}

// Enforcement implements member.Control.
func (c *Control) Enforcement(context.Context) (protocol.Enforcement, error) { return c.Enforced, nil }

// Revocations implements member.Control.
func (c *Control) Revocations(context.Context) ([]dispatcher.Revocation, error) {
	if c.Revoked == nil {
		return nil, nil
	}
	down := []protocol.MissingNode{{Hostname: "node3", Reason: protocol.NodeDown}}
	return []dispatcher.Revocation{{Names: c.Revoked, Time: time.Now().Add(-c.RevokedAgo), Missing: down}}, nil
}

// Nodes implements member.Control.
func (c *Control) Nodes() http.RoundTripper { return c.Tunnels }

// Store implements member.Control.
func (c *Control) Store() *store.Store { return c.store }

// Journal implements member.Control.
func (c *Control) Journal() *journal.Journal { return c.journal }

// Barrier implements member.Control.
func (c *Control) Barrier(context.Context) error {
	c.Barriers.Add(1)
	return c.BarrierErr
}

// Leader implements member.Control.
func (c *Control) Leader() (string, string) { return "node1id", "192.0.2.1:2377" }

// HasCaughtUp implements member.Control.
func (c *Control) HasCaughtUp() bool { return !c.JustStarted }

// Leaderless implements member.Control.
func (c *Control) Leaderless() time.Duration { return c.WithoutLeader }

// Trouble implements member.Control.
func (c *Control) Trouble() error { return nil }

// LoseAcknowledgement makes node2 silent about the policy of a service that runs on both nodes.
func (c *Control) LoseAcknowledgement(service string) {
	silent := protocol.MissingNode{ID: "node2id", Hostname: "node2", Reason: protocol.NodeSilent}
	c.Enforced.Workloads = map[string]protocol.Coverage{c.Service(service).ID: {Nodes: 2, Missing: []protocol.MissingNode{silent}}}
}

// seed creates a swarm of two nodes with an ingress network.
func (c *Control) seed(t testing.TB) {
	t.Helper()
	limit := int64(5)
	cluster := &store.Cluster{Level: store.Capability}
	cluster.ID, cluster.DataPathPort = "clusterid", 4789
	cluster.Spec.Name = "default"
	cluster.Spec.Orchestration.TaskHistoryRetentionLimit = &limit
	cluster.Spec.CAConfig.SigningCAKey = "a secret key"
	cluster.JoinTokens = swarm.JoinTokens{Worker: "SWMTKN-1-digest-workersecret", Manager: "SWMTKN-1-digest-managersecret"}
	ingress := &store.Network{VNI: 4096, Ready: true}
	ingress.ID, ingress.Spec.Name, ingress.Spec.Ingress = "ingressid", "ingress", true
	ingress.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.255.0.0/16"), Gateway: netip.MustParseAddr("10.255.0.1")}}}
	c.Create(t, cluster, ingress,
		SwarmNode("node1id", "node1", swarm.NodeRoleManager, swarm.NodeStateReady),
		SwarmNode("node2id", "node2", swarm.NodeRoleWorker, swarm.NodeStateReady))
}

// SwarmNode returns a node as the store has it.
func SwarmNode(id, host string, role swarm.NodeRole, state swarm.NodeState) *store.Node {
	n := &store.Node{}
	n.ID, n.Spec.Role, n.Spec.Availability, n.Status.State = id, role, swarm.NodeAvailabilityActive, state
	n.Description = store.WithVersion(swarm.NodeDescription{Hostname: host}, "test")
	n.Description.Engine.EngineVersion = "20.10.24"
	if role == swarm.NodeRoleManager {
		n.ManagerStatus = &swarm.ManagerStatus{Reachability: swarm.ReachabilityReachable, Addr: "192.0.2.1:2377"}
	}
	return n
}

// Create adds objects to the store.
func (c *Control) Create(t testing.TB, objects ...store.Object) {
	t.Helper()
	c.Change(t, func(tx *store.Tx) error {
		for _, o := range objects {
			tx.Create(o)
		}
		return nil
	})
}

// Change changes the store in one transaction.
func (c *Control) Change(t testing.TB, fn func(*store.Tx) error) {
	t.Helper()
	if err := store.Transact(context.Background(), c.store, c, fn); err != nil {
		t.Fatal(err)
	}
}

// Propose also does the allocator's work on services at once, so that their ports are published when it returns.
func (c *Control) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	index, err := c.Proposer.Propose(ctx, b)
	if err != nil {
		return index, err
	}
	for _, change := range b.Changes {
		if change.Kind == store.KindService {
			err = store.Transact(ctx, c.store, c.Proposer, func(tx *store.Tx) error {
				allocateService(tx, tx.Service(change.Key))
				return nil
			})
		}
	}
	return index, err
}

// allocate assigns a subnet to every new network, as the allocator does, until the test ends.
func (c *Control) allocate(t testing.TB) {
	w := c.store.Watch(nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for change := range w.C {
			for _, e := range change.Events {
				if o, ok := e.New.(*store.Network); ok {
					_ = store.Transact(context.Background(), c.store, c, func(tx *store.Tx) error {
						allocateNetwork(tx, tx.Network(o.ID))
						return nil
					})
				}
			}
		}
	}()
	t.Cleanup(func() { w.Close(); <-done })
}

// allocateNetwork assigns a subnet to a network. A network with the label "refuse" gets the label's value as its
// error instead.
func allocateNetwork(tx *store.Tx, n *store.Network) {
	if n == nil || n.Ready {
		return
	}
	next := *n
	if reason := n.Spec.Labels["refuse"]; reason != "" {
		if next.Error = reason; n.Error == "" {
			tx.Update(&next)
		}
		return
	}
	next.Ready, next.VNI = true, 4097
	next.IPAMOptions = &swarm.IPAMOptions{Configs: n.Spec.IPAMOptions.Configs}
	if len(next.IPAMOptions.Configs) == 0 {
		next.IPAMOptions.Configs = []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.0.0.0/24"), Gateway: netip.MustParseAddr("10.0.0.1")}}
	}
	tx.Update(&next)
}

func allocateService(tx *store.Tx, s *store.Service) {
	if s == nil || s.Spec.EndpointSpec == nil || len(s.Endpoint.Ports) == len(s.Spec.EndpointSpec.Ports) {
		return
	}
	next := *s
	next.Endpoint = swarm.Endpoint{Spec: *s.Spec.EndpointSpec, Ports: s.Spec.EndpointSpec.Ports}
	tx.Update(&next)
}

// RunningTask returns a running task of s on node1.
func RunningTask(s *store.Service, slot int) *store.Task {
	t := &store.Task{SpecVersion: s.SpecVersion}
	t.ID, t.ServiceID, t.Slot, t.NodeID = store.NewID(), s.ID, slot, "node1id"
	t.Status.State, t.DesiredState, t.Status.Timestamp = "running", "running", time.Now()
	return t
}

// OwnedVolume returns a volume on node1 with the data of a service.
func OwnedVolume(name, service string) *store.Volume {
	return &store.Volume{Name: name, NodeID: "node1id", Hostname: "node1", Services: []string{service}}
}

// PlanFor returns an attachment with an address on the ingress network and one on each of networks.
func PlanFor(networks ...string) agent.AttachmentPlan {
	p := agent.AttachmentPlan{Done: func() {}}
	p.TaskID = "task1"
	for i, name := range append([]string{"ingress"}, networks...) {
		addr := netip.AddrFrom4([4]byte{10, byte(255 - i), 0, 9})
		p.Networks = append(p.Networks, protocol.AttachedTo{ID: name + "id", Name: name, Addrs: []netip.Prefix{netip.PrefixFrom(addr, 16)}})
	}
	return p
}

// Wake implements member.Waker.
func (c *Control) Wake(ctx context.Context, serviceID, cause string) error {
	return store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
		services.Wake(tx, serviceID, cause)
		return nil
	})
}

// WhyAwake implements member.Waker.
func (c *Control) WhyAwake(context.Context, []string) map[string]string { return nil }

// Service returns the service with a name, or nil if there is none.
func (c *Control) Service(name string) (s *store.Service) {
	c.store.View(func(v *store.View) { s = v.ServiceByName(name) })
	return s
}
