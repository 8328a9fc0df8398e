package feature

import (
	"context"
	"log/slog"

	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// Manager is a manager that is being opened. Features register RPC handlers at its Server, and add loops and parts.
type Manager struct {
	NodeID, Version string
	// Dir is the manager's directory, which is deleted when it is demoted.
	Dir   string
	Store *store.Store
	Raft  *consensus.Node
	// Server is the control port, and Client calls other managers.
	Server *rpc.Server
	Client *rpc.Client
	// Nodes calls the handlers that features have registered with Feature.Calls.
	Nodes *tunnel.Hub
	Log   *slog.Logger

	// Loops run on every manager, and LeaderLoops during each term as the leader. An error of one in Loops stops the manager.
	Loops       []func(context.Context) error
	LeaderLoops []LeaderLoop
	// Parts has the values that handlers and later features find by their type, with member.Part.
	Parts []any
}

// LeaderLoop is a control loop. It proposes its changes to term, which refuses them once the leadership is lost.
type LeaderLoop struct {
	Name string
	Run  func(ctx context.Context, term store.Proposer) error
}

// Lead adds a leader loop.
func (m *Manager) Lead(name string, run func(ctx context.Context, term store.Proposer) error) {
	m.LeaderLoops = append(m.LeaderLoops, LeaderLoop{name, run})
}

// Leader returns a client and the address of the leader, or "" if there is none.
func (m *Manager) Leader() (rpc.Caller, string) {
	_, addr := m.Raft.Leader()
	return m.Client, addr
}
