package membership

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay"
)

// Init implements api.Node. It creates a new cluster with this node as its first manager.
func (m *Membership) Init(ctx context.Context, r swarm.InitRequest) (string, error) {
	if r.ForceNewCluster && m.Status().State != swarm.LocalNodeStateInactive {
		return m.recoverCluster(ctx, r)
	}
	release, err := m.begin(false)
	if err != nil {
		return "", err
	}
	defer release()
	rec, err := node.Addresses(m.cfg.Ports.Control, r.ListenAddr, r.AdvertiseAddr, r.DataPathAddr)
	if err != nil {
		return "", err
	}
	desc, err := m.cfg.Engine.Describe(ctx)
	if err != nil {
		return "", fmt.Errorf("get the machine's description from the Docker Engine: %w", err)
	}
	if err := m.checkEngine(ctx); err != nil {
		return "", err
	}
	use := m.cfg.Ports
	if r.DataPathPort != 0 {
		use.DataPath, use.Given.DataPath = uint16(r.DataPathPort), true
	}
	use, warnings := choosePorts(rec.DataAddr, use)
	if err := checkPorts(rec.DataAddr, use); err != nil {
		return "", err
	}
	rec.GossipPort, rec.DataPathPort, rec.WireGuardPort = use.Gossip, use.DataPath, use.WireGuard
	mesh, err := machine.FreeMeshSubnet(m.cfg.MeshSubnet, r.DefaultAddrPool)
	if err != nil {
		return "", err
	}
	if m.cfg.Encrypt != "" {
		labels := map[string]string{label.Encrypt: m.cfg.Encrypt}
		maps.Copy(labels, r.Spec.Labels) // labels in the request have precedence
		r.Spec.Labels = labels
	}
	found, err := admission.InitCluster(ctx, admission.InitConfig{
		Request: r, Description: desc, Addr: rec.AdvertiseAddr.String(), DataAddr: rec.DataAddr, DataPathPort: rec.DataPathPort,
		GossipPort: rec.GossipPort, WireGuardPort: rec.WireGuardPort, MeshSubnet: mesh, IPv6: overlay.HasIPv6(),
	})
	if err != nil {
		return "", err
	}
	rec.NodeID, rec.ClusterID, rec.Hardware = found.NodeID, found.ClusterID, m.cfg.HardwareID
	k, err := certs.Create(m.cfg.Dir.Certificates(), found.KeyPEM, found.CertPEM, found.RootPEM)
	if err != nil {
		return "", fmt.Errorf("save the node's certificate: %w", err)
	}
	n, err := node.Open(m.cfg.Config, rec, k, nil)
	if err != nil {
		return "", errors.Join(machine.ExplainPortInUse(err, otherControlPort), m.forget())
	}
	if err := n.Manager.Bootstrap(); err != nil {
		return "", errors.Join(err, m.forget())
	}
	m.start(n)
	ctx, cancel := context.WithTimeout(ctx, node.StartTimeout)
	defer cancel()
	if _, err := n.Manager.Propose(ctx, found.Batch); err != nil {
		return "", errors.Join(fmt.Errorf("store the new swarm: %w", err), m.drop(n))
	}
	if err := rec.Save(m.cfg.Dir); err != nil {
		return "", errors.Join(err, m.drop(n))
	}
	m.log.Info("swarm created", "cluster", rec.ClusterID, "node", rec.NodeID, "address", rec.AdvertiseAddr)
	if n.AwaitRegistration(ctx); r.ForceNewCluster {
		warnings = append(warnings, "this node had no swarm to recover, so --force-new-cluster has created an empty one")
	}
	m.warn(slices.Concat(warnings, portWarnings(rec, use), addressWarnings(rec, netip.Addr{})))
	return rec.NodeID, nil
}

// recoverCluster makes this manager the only one of its cluster after the others are lost. The cluster continues with this manager's
// state. The lost managers cannot return.
func (m *Membership) recoverCluster(ctx context.Context, r swarm.InitRequest) (string, error) {
	release, err := m.lock.request(m.ctx)
	if err != nil {
		return "", err
	}
	defer release()
	old := m.Node()
	if old == nil || old.Manager == nil {
		return "", rpc.Errorf(errdefs.ErrFailedPrecondition,
			"--force-new-cluster recovers the swarm of a manager, and this node is not a manager")
	}
	if _, err := os.Stat(m.cfg.Dir.Raft()); errors.Is(err, fs.ErrNotExist) {
		return "", rpc.Errorf(errdefs.ErrFailedPrecondition, "this node was removed from the swarm and has erased the swarm's state")
	}
	rec := old.Record()
	if r.AdvertiseAddr != "" {
		moved, err := node.Addresses(m.cfg.Ports.Control, r.ListenAddr, r.AdvertiseAddr, r.DataPathAddr)
		if err == nil && moved.AdvertiseAddr.Port() != rec.AdvertiseAddr.Port() {
			old.Manager.Store().View(func(v *store.View) { err = admission.CheckControlPort(v, moved.AdvertiseAddr.String()) })
		}
		if err != nil {
			return "", err
		}
		rec.ListenAddr, rec.AdvertiseAddr, rec.DataAddr = moved.ListenAddr, moved.AdvertiseAddr, moved.DataAddr
		rec.AdvertiseDevice, rec.DataDevice = moved.AdvertiseDevice, moved.DataDevice
	}
	old.Stop()
	err = consensus.ForceNewCluster(consensus.Config{
		Dir: m.cfg.Dir.Raft(), Vault: old.Vault, NodeID: rec.NodeID, Addr: rec.AdvertiseAddr.String(), Logger: m.log,
	})
	rec.Managers = []swarm.Peer{{NodeID: rec.NodeID, Addr: rec.AdvertiseAddr.String()}}
	n, oerr := node.Open(m.cfg.Config, rec, old.Keeper, old.Vault) // also after an error, to continue with the previous state
	if oerr != nil {
		return "", errors.Join(err, oerr)
	}
	n.Manager.SetExclusive(err == nil) // the store contains the lost managers until Recover removes them
	m.start(n)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, node.StartTimeout)
	defer cancel()
	if err := n.Manager.Barrier(ctx); err != nil {
		return "", fmt.Errorf("the recovered swarm does not respond: %w", err)
	}
	if err := admission.Recover(ctx, n.Manager.Store(), n.Manager, rec.NodeID); err != nil {
		return "", fmt.Errorf("remove the lost managers from the recovered swarm: %w", err)
	}
	n.Manager.SetExclusive(false)
	m.log.Warn("swarm recovered with this node as its only manager", "node", rec.NodeID)
	m.warn(admission.RecoveryWarnings(r))
	return rec.NodeID, rec.Save(m.cfg.Dir)
}
