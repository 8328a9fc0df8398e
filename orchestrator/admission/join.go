package admission

import (
	"context"
	"net/netip"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func (s *Server) join(ctx context.Context, in joinRequest) (any, error) {
	err := s.limitUnknown(ctx, func(v *store.View) bool {
		_, err := roleOf(v.Cluster(), in.Token)
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	c, err := s.cluster(ctx)
	if err != nil {
		return nil, err
	}
	role, err := roleOf(c, in.Token)
	if err != nil {
		s.cfg.Logger.Warn("join request rejected", "from", rpc.Source(ctx), "hostname", in.Description.Hostname, "error", err)
		return nil, err
	}
	if role == swarm.NodeRoleManager {
		if err := s.checkControlPort(in.Addr); err != nil {
			return nil, err
		}
	}
	id, err := certs.NodeID(in.CSR)
	if err != nil {
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "%v", err)
	}
	if err := s.knownLimit.Wait(ctx, id, 1); err != nil { // a node may repeat its join
		return nil, err
	}
	n := newNode(id, role, in.Candidate, c.TLSInfo)
	n.SetSource(rpc.RemoteAddr(ctx))
	n.Unreached = in.Unreached
	if err := n.CheckVersion(); err != nil {
		s.cfg.Logger.Warn("join request rejected", "from", rpc.Source(ctx), "error", err)
		return nil, err
	}
	if err := s.allowNew(n); err != nil {
		return nil, err
	}
	if err := s.createNode(ctx, n); err != nil {
		return nil, err
	}
	cert, err := s.signCert(ctx, c, in.CSR, certs.Identity{NodeID: id, ClusterID: c.ID, Role: CertRole(role)})
	if err != nil {
		return nil, err
	}
	s.cfg.Logger.Info("node joined", "node", id, "role", role, "hostname", in.Description.Hostname, "address", in.Addr)
	from, _ := netip.ParseAddr(rpc.Source(ctx)) // of IPv6 addresses it has only the prefix
	return joinReply{
		NodeID: id, ClusterID: c.ID, CertPEM: cert, RootPEM: c.RootCert,
		Managers: s.managers(), DataPathPort: uint16(c.DataPathPort), GossipPort: c.GossipPort, WireGuardPort: c.WireGuardPort,
		From: from, Networks: s.networksFor(ctx), reply08: for08,
	}, nil
}

// roleOf returns the role that a token allows. It always compares both tokens, so that the time
// does not reveal which one is similar.
func roleOf(c *store.Cluster, text string) (swarm.NodeRole, error) {
	denied := rpc.Errorf(errdefs.ErrPermissionDenied, "%v", errToken)
	given, err := certs.ParseToken(text)
	if err != nil {
		return "", denied
	}
	worker, err := certs.ParseToken(c.JoinTokens.Worker)
	if err != nil {
		return "", err
	}
	manager, err := certs.ParseToken(c.JoinTokens.Manager)
	if err != nil {
		return "", err
	}
	isWorker, isManager := given.Equal(worker), given.Equal(manager)
	switch {
	case isManager:
		return swarm.NodeRoleManager, nil
	case isWorker:
		return swarm.NodeRoleWorker, nil
	}
	return "", denied
}

// networks returns the subnets of all networks, so that a new machine can check them for
// conflicts.
func (s *Server) networks() []protocol.Network {
	var out []protocol.Network
	s.cfg.Store.View(func(v *store.View) {
		for _, n := range v.Networks() {
			if n.IPAMOptions == nil {
				continue
			}
			network := protocol.Network{ID: n.ID, Name: n.Spec.Name}
			for _, c := range n.IPAMOptions.Configs {
				network.Subnets = append(network.Subnets, protocol.Subnet{Prefix: c.Subnet})
			}
			out = append(out, network)
		}
	})
	return out
}

// maxNetworksText limits the networks in the answer to a join, in bytes of JSON. A swarm may have more than fit into an answer.
const maxNetworksText = 2 << 20

// maxLongLists limits the answers with more than longList networks at a time. Machines may read them slowly, and anybody with a join
// token can ask for hundreds at once. Further machines get the answer without networks.
const maxLongLists, longList = 16, 500

// networksFor returns the networks for the answer to a join. ctx is that of the request.
func (s *Server) networksFor(ctx context.Context) []protocol.Network {
	count := 0
	s.cfg.Store.View(func(v *store.View) { count = len(v.Networks()) })
	if count > longList {
		select {
		case s.longLists <- struct{}{}:
			context.AfterFunc(ctx, func() { <-s.longLists }) // when the answer was sent
		default:
			return nil
		}
	}
	return limitNetworks(s.networks())
}

// limitNetworks returns as many networks as an answer has room for. The machine only warns of routes to them.
func limitNetworks(all []protocol.Network) []protocol.Network {
	const perNetwork, perSubnet = 60, 72 // without names, but with the longest prefix
	size := 0
	for i, n := range all {
		if size += perNetwork + len(n.ID) + len(n.Name) + perSubnet*len(n.Subnets); size > maxNetworksText {
			return all[:i]
		}
	}
	return all
}

func (s *Server) managers() []swarm.Peer {
	var out []swarm.Peer
	for _, m := range s.cfg.Raft.Members() {
		out = append(out, swarm.Peer{NodeID: m.ID, Addr: m.Addr})
	}
	return out
}

func (s *Server) raftJoin(ctx context.Context, in raftJoinRequest) (any, error) {
	id := rpc.Peer(ctx).NodeID
	if _, err := s.cluster(ctx); err != nil {
		return nil, err
	}
	n := s.node(id)
	if n == nil || n.Spec.Role != swarm.NodeRoleManager {
		return nil, rpc.Errorf(errdefs.ErrPermissionDenied, "node %s is not a manager of this swarm", id)
	}
	if !s.isMember(id) { // a member may only have a new address
		if err := s.checkControlPort(in.Addr); err != nil {
			return nil, err
		}
	}
	if err := s.cfg.Raft.AddVoter(ctx, id, in.Addr); err != nil {
		return nil, err
	}
	return nil, s.update(ctx, id, func(n *store.Node) {
		n.ManagerStatus = &swarm.ManagerStatus{Reachability: swarm.ReachabilityReachable, Addr: in.Addr}
	})
}

// createNode stores a node that joins, unless it exists already.
func (s *Server) createNode(ctx context.Context, n *store.Node) error {
	var claim *identity.Report
	err := store.Transact(ctx, s.cfg.Store, s.cfg.Raft, func(tx *store.Tx) error {
		claim = nil // the transaction may be retried
		if tx.Blocked(n.ID) {
			return rpc.Removed(n.ID)
		}
		switch old := tx.Node(n.ID); {
		case old == nil && tx.NodeCount() >= limits.Nodes(tx.Cluster()):
			return errTooManyNodes(limits.Nodes(tx.Cluster()))
		case old == nil:
			if n.Spec.Role == swarm.NodeRoleManager {
				if err := tx.AdmitManager(n); err != nil {
					return err
				}
			}
			n := *n
			identity.Join(tx.Nodes(), &n)
			tx.Create(&n)
			claim = &identity.Report{Hostname: n.Description.Hostname, DataAddr: n.DataAddr, Joining: true}
		case old.Spec.Role != n.Spec.Role:
			return rpc.Errorf(errdefs.ErrConflict, "node %s is already a %s", n.ID, old.Spec.Role)
		}
		return nil
	})
	if err != nil || claim == nil {
		return err
	}
	// The node does not have its certificate yet, so no other node can have been confused with
	// it.
	return store.Transact(ctx, s.cfg.Store, s.cfg.Raft, func(tx *store.Tx) error {
		identity.Settle(tx, n.ID, *claim)
		return nil
	})
}
