// Package membership manages this machine's membership in a swarm. It creates, joins and leaves a swarm, and resumes after a restart of the
// daemon.
//
// While the machine is in a swarm, a [Membership] runs one node.Node. It replaces that node when the role or the address changes.
//
//	           Init, Join                 Leave
//	outside ───────────────► node runs ──────────────────► outside
//	   │                      │     ▲
//	   │                      ▼     │ a new node, with a new certificate or address
//	   │                 role or address changed
//	   │
//	   │ a node.Record on disk          retry, Unlock
//	   └─────────────► failed or locked ─────────────► node runs
//
// Only one transition runs at a time (lock.go).
package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Config configures a Membership.
type Config struct {
	// Config is for the nodes that Membership starts. New sets Moved.
	node.Config
	// Current holds the running node, so that other parts can reach it. If it is nil, New creates one.
	Current *node.Current
	// EngineSocket is the path of the Docker Engine's unix socket.
	EngineSocket string
	// Erase removes what other parts have stored about the swarm, when the node leaves it. It may be nil.
	Erase func() error
	// ForgetProjects keeps a clone that leaves from returning projects to Compose, which would start them there. It may be nil.
	ForgetProjects func() error

	// BesideSwarm allows an engine that is in a Docker swarm.
	BesideSwarm bool

	// The remaining fields are defaults for a new swarm, as is Ports.DataPath.

	// Encrypt is the value of label.Encrypt. If it is empty, the label is not set.
	Encrypt string
	// MeshSubnet is the range of the mesh network. If it is not valid, meshd chooses one.
	MeshSubnet netip.Prefix
}

// Membership is this machine's membership in a swarm, if there is one. It implements api.Node.
type Membership struct {
	cfg Config
	log *slog.Logger
	// ctx ends with the daemon. Nodes outlive the requests that start them.
	ctx  context.Context
	lock changeLock
	// addrs receives a value when this machine's addresses may have changed.
	addrs chan struct{}
	// unlocked receives a value when Run has to resume a manager that was locked.
	unlocked chan struct{}

	mu sync.Mutex
	// failure is the reason why the membership on disk could not be resumed. It is certs.ErrLocked
	// if the unlock key is needed.
	failure error
	// key is the unlock key that a user has given. It is kept for further attempts only as long as failure is set.
	key certs.UnlockKey
	// warnings are those of the request that made this node a member. Status has them until warnUntil, for the client of that request.
	warnings  []string
	warnUntil time.Time
	// roleChanged is when node ended to restart in another role, or zero.
	roleChanged time.Time
	// left has the states of former swarms that are set aside.
	left []leftState
}

// New returns a Membership whose nodes end with ctx. Nothing runs before Resume.
func New(ctx context.Context, cfg Config) *Membership {
	addrs := make(chan struct{}, 1)
	cfg.Moved, cfg.Current = addrs, cmp.Or(cfg.Current, new(node.Current))
	return &Membership{
		cfg: cfg, log: cfg.Logger, ctx: ctx, lock: changeLock{resumed: make(chan struct{})},
		addrs: addrs, unlocked: make(chan struct{}, 1),
	}
}

// Close stops the node. Its containers keep running.
func (m *Membership) Close() {
	m.releaseClone()
	for _, l := range m.leftStates() {
		l.timer.Stop()
	}
	if n := m.Node(); n != nil {
		n.Stop()
	}
}

// Node returns the node in the current swarm, or nil if this machine is not in a swarm.
func (m *Membership) Node() *node.Node { return m.cfg.Current.Node() }

func (m *Membership) setNode(n *node.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.warnings, m.roleChanged = nil, time.Time{}
	m.cfg.Current.Set(n)
}

// warnFor is how long Status has the warnings of a request to create or join a swarm.
const warnFor = time.Minute

// warn logs such warnings, and adds them to Status.
func (m *Membership) warn(warnings []string) {
	for _, w := range warnings {
		m.log.Warn("check this node's configuration", "reason", w)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.warnings, m.warnUntil = warnings, time.Now().Add(warnFor)
}

func (m *Membership) recentWarnings() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().After(m.warnUntil) {
		return nil
	}
	return m.warnings
}

// Ports returns the ports that this node uses, or outside of a swarm those of its configuration.
func (m *Membership) Ports() ports.Ports {
	if n := m.Node(); n != nil {
		return n.Ports()
	}
	return m.cfg.Ports
}

func (m *Membership) setFailure(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failure = err
	if err == nil {
		m.key = nil
	}
}

func (m *Membership) setUnlockKey(key certs.UnlockKey) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.key = key
}

func (m *Membership) unlockKey() certs.UnlockKey {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.key
}

// state returns the node or, if it could not be resumed, the reason.
func (m *Membership) state() (*node.Node, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Node(), m.failure
}

// AddressesChanged makes the node check whether its address has changed.
func (m *Membership) AddressesChanged() { tick.Wake(m.addrs) }

// ErrNotInSwarm is returned for requests that need a swarm. Its text is Docker's.
var ErrNotInSwarm = rpc.Errorf(errdefs.ErrUnavailable, "This node is not part of a swarm")

// Docker's clients recognize the texts of these errors.
var (
	errInSwarm = rpc.Errorf(errdefs.ErrUnavailable,
		`This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`)
	errBusy = rpc.Errorf(errdefs.ErrUnavailable,
		"This node is joining or leaving a swarm at the moment. Try again when that has finished.")
)

// Status implements api.Node.
func (m *Membership) Status() api.Status {
	n, failure := m.state()
	switch {
	case n != nil:
		s := m.status(n)
		s.Warnings = append(m.leftWarnings(), m.recentWarnings()...)
		return s
	case errors.Is(failure, certs.ErrLocked):
		return api.Status{State: swarm.LocalNodeStateLocked}
	case failure != nil:
		return api.Status{State: swarm.LocalNodeStateError, Error: failure.Error()}
	case !m.lock.triedToResume():
		return api.Status{State: swarm.LocalNodeStatePending}
	}
	return api.Status{State: swarm.LocalNodeStateInactive, Warnings: m.leftWarnings()}
}

// roleChangeTime is how long a node stays active while it restarts in another role, as Docker's do. After that it is stuck, and pending.
const roleChangeTime = 30 * time.Second

func (m *Membership) stuck() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.roleChanged.IsZero() && time.Since(m.roleChanged) > roleChangeTime
}

func (m *Membership) status(n *node.Node) api.Status {
	rec := n.Record()
	s := api.Status{
		State: swarm.LocalNodeStateActive, NodeID: rec.NodeID,
		NodeAddr: rec.AdvertiseAddr.Addr().String(), Managers: rec.Managers,
	}
	if n.Manager != nil {
		s.Managers = n.Manager.Peers()
		if err := n.Manager.Trouble(); err != nil {
			s.Error = err.Error()
		}
	}
	if err := n.Liveness.Err(); err != nil && s.Error == "" {
		s.Error = fmt.Sprintf("this node cannot detect failures of other nodes: %v", err)
	}
	switch ended, err := n.Ended(); {
	case ended && errors.Is(err, node.ErrRoleChanged):
		s.Error = "" // its parts have stopped on purpose
		if m.stuck() {
			s.State = swarm.LocalNodeStatePending
		}
	case ended && err != nil:
		s.State, s.Error = swarm.LocalNodeStateError, err.Error()
	case ended:
		s.State, s.Error = swarm.LocalNodeStateError, "this node has stopped"
	}
	return s
}

// Manager implements api.Node. After the start of the daemon, it waits for the first attempt to resume.
func (m *Membership) Manager() (api.Control, bool) {
	m.lock.awaitResume(m.ctx)
	n := m.Node()
	if n == nil || n.Manager == nil {
		return nil, false
	}
	if _, err := n.Ended(); errors.Is(err, agent.ErrRemoved) || errors.Is(err, node.ErrRoleChanged) {
		return nil, false
	}
	return n.Manager, true
}

// Attach implements api.Node.
func (m *Membership) Attach(ctx context.Context, r protocol.AttachRequest) (agent.AttachmentPlan, error) {
	for {
		n := m.Node()
		if n == nil {
			return agent.AttachmentPlan{}, ErrNotInSwarm
		}
		plan, err := n.Agent.Attach(ctx, r)
		if errdefs.IsUnavailable(err) && ctx.Err() == nil && m.Node() != n {
			continue // the node has restarted with another role or address
		}
		return plan, err
	}
}

// ShutDown implements api.Node. It is called when the machine shuts down. If only the daemon stops, for a restart or an upgrade, tasks
// keep running.
func (m *Membership) ShutDown(ctx context.Context) error {
	if !m.lock.awaitResume(m.ctx) {
		return errBusy
	}
	n, failure := m.state()
	if n == nil && failure != nil {
		return rpc.Errorf(errdefs.ErrUnavailable, "this node has not rejoined its swarm, so its tasks run until the engine stops them: %v", failure)
	}
	if n == nil {
		return nil
	}
	m.log.Info("machine is shutting down, moving tasks to other nodes")
	awaitConnections := n.Features.HandOver(ctx)
	err := n.Agent.ShutDown(ctx, func(context.Context) { n.Liveness.Leave() })
	awaitConnections()
	if err != nil {
		return err
	}
	n.Liveness.Leave()
	m.log.Info("all tasks have stopped")
	return nil
}
