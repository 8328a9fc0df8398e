package meshd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// managerPart is embedded in Standalone under an unexported name.
type managerPart = manager.Manager

// Standalone is a manager without a machine. It has raft on disk, the control port and the API, but no engine, no agent and no data
// plane. It manages simulated clusters that are larger than the available machines.
//
//	GOROUTINE  OWNS                      ENDS WITH
//	manager    the control plane's part  Run
//	api        requests on the socket    Run
type Standalone struct {
	*managerPart
	cfg    Config
	addr   netip.AddrPort
	id     certs.Identity
	client *rpc.Client
	api    *api.Server
}

// OpenStandalone opens a manager with the state in cfg.StateDir, or with a new one. Other nodes reach it at addr.
func OpenStandalone(cfg Config, addr netip.AddrPort, k *certs.Keeper) (*Standalone, error) {
	s := &Standalone{cfg: cfg, addr: addr, id: k.Identity(), client: rpc.NewClient(k)}
	if err := os.MkdirAll(cfg.StateDir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory: %w", err)
	}
	raftDir := node.Dir(cfg.StateDir).Raft()
	vault, err := certs.OpenVault(raftDir, nil, true)
	if err != nil {
		return nil, err
	}
	features := Machine{}.Features()
	s.managerPart, err = manager.Open(manager.Config{
		NodeID: s.id.NodeID, ListenAddr: addr.String(), Addr: addr.String(),
		RaftDir: raftDir, Keeper: k, Vault: vault, Client: s.client, Logger: cfg.Logger,
		Features: features, HostResponds: liveness.HostProbe(cfg.ports().Gossip),
	})
	if err != nil {
		return nil, err
	}
	s.api = api.New(api.Config{
		Node: standaloneNode{fixedNode{errStandalone}, s}, Features: features, Engine: cfg.Engine, Version: cfg.Version, Logger: cfg.Logger,
	})
	return s, nil
}

// Enter makes the manager a voter in the raft of the manager at addr. It must be running.
func (s *Standalone) Enter(ctx context.Context, addr string) error {
	return admission.JoinRaft(ctx, s.client, addr, s.addr.String())
}

// Run runs the manager until ctx ends or a part fails.
func (s *Standalone) Run(ctx context.Context) error {
	defer s.client.Close()
	socket, err := sockets.Listen(s.cfg.Socket, s.cfg.Group)
	if err != nil {
		return errors.Join(err, s.managerPart.Close())
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.managerPart.Run(ctx) })
	g.Go(func() error { return s.api.Serve(ctx, socket) })
	return g.Wait()
}

// standaloneNode implements api.Node. The API cannot change its membership.
type standaloneNode struct {
	fixedNode
	s *Standalone
}

var errStandalone = rpc.Errorf(errors.ErrUnsupported, "a standalone manager can neither join nor leave a swarm")

// Status implements api.Node.
func (n standaloneNode) Status() api.Status {
	return api.Status{
		State: swarm.LocalNodeStateActive, NodeID: n.s.id.NodeID,
		NodeAddr: n.s.addr.Addr().String(), Managers: n.s.Peers(),
	}
}

// Manager implements api.Node.
func (n standaloneNode) Manager() (api.Control, bool) { return n.s.managerPart, true }

// ShutDown implements api.Node. There are no tasks to stop.
func (standaloneNode) ShutDown(context.Context) error { return nil }
