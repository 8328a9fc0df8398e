// Package member gives API handlers access to the node's swarm membership and, on managers, to the control plane.
//
// [Node] is the interface to the membership, and [Control] is the interface to the control plane. [OnManager] wraps a handler that needs an
// up-to-date store, and returns an error on other nodes. [Handle] turns a typed endpoint and its handler into a route.
package member

import (
	"context"
	"net/http"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/dispatcher"
	"github.com/meshd/meshd/orchestrator/journal"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// ErrRestoreInSwarm refuses to restore a backup on a node that is in a swarm, unless the request has Leave or Force.
var ErrRestoreInSwarm = rpc.Errorf(errdefs.ErrFailedPrecondition,
	"this node is already part of a swarm. Restore on a machine that is in none, or use --leave: the node then leaves its swarm, and loses its present state. So do the other managers if it is the swarm of the backup")

// Status describes a node and its membership of a swarm.
type Status struct {
	State    swarm.LocalNodeState
	NodeID   string
	NodeAddr string
	// Managers lists the known managers, including this node if it is one.
	Managers []swarm.Peer
	// Error is the reason if State is "error", or a problem of an active node.
	Error string
	// Warnings are about a node that has just created or joined a swarm, or keeps the state of one that it has left.
	Warnings []string
}

// Node is this machine's membership of a swarm.
type Node interface {
	Status() Status
	// Init creates a swarm with this node as its only member and returns the node's ID.
	Init(ctx context.Context, r swarm.InitRequest) (string, error)
	// Join joins the swarm of the managers at r.RemoteAddrs. It returns when the node is active.
	Join(ctx context.Context, r swarm.JoinRequest) error
	// Leave ends the membership and deletes all state of the swarm. The only manager sets it aside for a week.
	Leave(ctx context.Context, force bool) error
	// Attach allocates addresses on networks of the swarm to a container that is not a task.
	Attach(ctx context.Context, r protocol.AttachRequest) (agent.AttachmentPlan, error)
	// ShutDown stops this node's tasks gracefully before the machine shuts down.
	ShutDown(ctx context.Context) error
	// Unlock decrypts the state of a locked manager and resumes its membership.
	Unlock(ctx context.Context, key string) error
	// Restore makes this node the only manager of a swarm whose state is from a backup.
	Restore(ctx context.Context, state *store.Store, r RestoreRequest) (Restored, error)
	// Manager returns the control plane, or false on workers and outside a swarm.
	Manager() (Control, bool)
}

// Control is the control plane as seen from one manager.
type Control interface {
	store.Proposer
	Store() *store.Store
	// Journal returns recent changes of Store as events.
	Journal() *journal.Journal
	// Parts returns what features have added to this manager; see Part.
	Parts() []any
	// Barrier waits until Store has every write that was acknowledged before the call.
	Barrier(ctx context.Context) error
	// Leader returns the raft leader, or empty strings if there is none.
	Leader() (nodeID, addr string)
	// Leaderless returns for how long this manager has had no leader, or zero if it has one.
	Leaderless() time.Duration
	// HasCaughtUp reports whether a Barrier has succeeded since the manager started.
	HasCaughtUp() bool
	// Trouble returns why this manager cannot write to its disk, or nil if it can.
	Trouble() error
	// Without returns which managers would be left if the given one was removed.
	Without(ctx context.Context, id string) (consensus.Rest, error)
	// Probe returns which managers answer this one now. It needs no leader.
	Probe(ctx context.Context) consensus.Rest
	// Lags returns the nodes that have a session with this manager, and the networks whose
	// latest revision these nodes have not acknowledged yet.
	Lags(ctx context.Context) (nodes []string, lags []dispatcher.Lag, err error)
	// Enforcement returns which nodes enforce the current network policy.
	Enforcement(ctx context.Context) (protocol.Enforcement, error)
	// Revocations returns the changes that take access away and are not in force yet.
	Revocations(ctx context.Context) ([]dispatcher.Revocation, error)
	// Nodes returns a transport to the other nodes. The host of a request's URL is the ID of the node.
	Nodes() http.RoundTripper
}

// Waker is the part of a manager that wakes sleeping services.
type Waker interface {
	// Wake starts a service if it sleeps, and keeps it awake for at least sleep.Lease. It does not wait for the tasks, and checks no right.
	Wake(ctx context.Context, serviceID, cause string) error
	// WhyAwake returns why services with label.Idle have not fallen asleep, as far as the leader tells. It checks no right.
	WhyAwake(ctx context.Context, serviceIDs []string) map[string]string
}

// InSwarm reports whether a node in this state belongs to a swarm.
func InSwarm(st swarm.LocalNodeState) bool {
	return st != swarm.LocalNodeStateInactive && st != ""
}

// Part returns the first of a manager's parts that is a T, and whether there is one.
func Part[T any](parts []any) (part T, found bool) {
	for _, p := range parts {
		if part, found := p.(T); found {
			return part, true
		}
	}
	return part, false
}
