package admission

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// RestoreConfig describes the state of a cluster from a backup, and the node on which it continues.
type RestoreConfig struct {
	// Store has the state from the backup. Restore changes it. It is not replicated yet.
	Store *store.Store
	// Newer is the newest index that is known, apart from the one in Store, or zero.
	Newer uint64
	// KeyPEM and CSRPEM are the key of the node and a request for its certificate. They are empty for a node that is new to the
	// cluster.
	KeyPEM, CSRPEM []byte
	Description    swarm.NodeDescription
	// Addr is the address of the control port (host:port) that other nodes dial.
	Addr string
	// DataAddr is the address to which peers send overlay traffic.
	DataAddr netip.Addr
}

// Restored contains the identity of the node on which a cluster was restored, and the cluster object.
type Restored struct {
	NodeID  string
	KeyPEM  []byte
	CertPEM []byte
	Cluster *store.Cluster
	// Networks contains the names and subnets of all networks. The machine should have no other routes to these subnets.
	Networks []protocol.Network
}

// Restore makes a node the only manager of a cluster from a backup.
//
// The other managers become workers. They keep their identity, so they can come back as such, and be promoted. All versions become
// higher than any that nodes and clients have seen before. Networks that were created after the backup may still exist on nodes, so new
// ones get VXLAN network identifiers from another part of the range.
func Restore(ctx context.Context, cfg RestoreConfig) (Restored, error) {
	var c *store.Cluster
	var newest uint64
	blocked := false
	if len(cfg.KeyPEM) == 0 {
		var err error
		if cfg.KeyPEM, cfg.CSRPEM, err = certs.NewRequest(); err != nil {
			return Restored{}, err
		}
	}
	id, err := certs.NodeID(cfg.CSRPEM)
	if err != nil {
		return Restored{}, err
	}
	cfg.Store.View(func(v *store.View) {
		c, newest, blocked = v.Cluster(), v.Index(), v.Blocked(id)
		err = CheckControlPort(v, cfg.Addr)
	})
	switch {
	case c == nil:
		return Restored{}, rpc.Errorf(errdefs.ErrInvalidArgument, "the backup contains no swarm")
	case err != nil:
		return Restored{}, err
	}
	if blocked { // the node was removed before the backup, so it cannot have its former ID
		cfg.KeyPEM, cfg.CSRPEM = nil, nil
		return Restore(ctx, cfg)
	}
	cfg.Store.Advance(nextIndex(time.Now(), max(newest, cfg.Newer)))
	err = store.Transact(ctx, cfg.Store, cfg.Store.Local(), func(tx *store.Tx) error {
		restoreNodes(tx, id, cfg)
		restoreGateway(tx, id, cfg)
		abandonVolumeOps(tx)
		abandonAddressRequests(tx)
		for _, c := range tx.AllConditions() {
			tx.Remove(c)
		}
		forgetProblems(tx)
		next := *tx.Cluster()
		next.Restored = time.Now().UTC()
		next.Backups = store.RenewBackups(next.Backups)
		next.LastVNI = IngressVNI + rand.Uint32N(maxVNI-IngressVNI)
		tx.Update(&next)
		return nil
	})
	if err != nil {
		return Restored{}, err
	}
	out := Restored{NodeID: id, KeyPEM: cfg.KeyPEM, Networks: (&Server{cfg: Config{Store: cfg.Store}}).networks()}
	cfg.Store.View(func(v *store.View) { out.Cluster = v.Cluster() })
	out.CertPEM, err = signRestored(ctx, cfg, out)
	return out, err
}

// maxVNI is the highest VXLAN network identifier (RFC 7348).
const maxVNI = 1<<24 - 1

// nextIndex returns the index at which a restored log begins. The newest index before the restore may be unknown, and the same backup may
// be restored again. So the index is the time in microseconds, which a log that has one entry at a time never overtakes. It fits into
// a float64 without loss, as clients in JavaScript need, until the year 2255.
func nextIndex(now time.Time, newest uint64) uint64 {
	return max(uint64(max(now.UnixMicro(), 0)), newest+1)
}

// restoreNodes makes the node with an ID the only manager.
func restoreNodes(tx *store.Tx, id string, cfg RestoreConfig) {
	nodes := tx.Nodes()
	self := newNode(id, swarm.NodeRoleManager, Candidate{Description: cfg.Description, Addr: cfg.Addr, DataAddr: cfg.DataAddr}, tx.Cluster().TLSInfo)
	known := tx.Node(id)
	for i, n := range nodes {
		if n.ID == id {
			continue
		}
		next := *n
		if next.Spec.Role == swarm.NodeRoleManager || next.ManagerStatus != nil {
			next.Spec.Role, next.ManagerStatus = swarm.NodeRoleWorker, nil
			next.Status.Message = "the swarm was restored from a backup without this manager"
		}
		sameName := known == nil && strings.EqualFold(n.Hostname(), cfg.Description.Hostname)
		if sameName || n.DataAddr == identity.DataAddr(cfg.DataAddr) {
			next.Status.State, next.Status.Message = swarm.NodeStateDown, "the swarm was restored on this machine, which is another node now"
		}
		if sameName { // the machine was installed again, and keeps what users have set for it
			self.Spec = next.Spec
		}
		nodes[i] = &next
		tx.Update(&next)
	}
	if known != nil {
		self.Meta, self.Spec, self.Keys = known.Meta, known.Spec, known.Keys
	}
	self.Spec.Role = swarm.NodeRoleManager
	identity.Join(nodes, self)
	self.Status.State = swarm.NodeStateReady
	self.ManagerStatus = &swarm.ManagerStatus{Leader: true, Reachability: swarm.ReachabilityReachable, Addr: cfg.Addr}
	if known != nil {
		tx.Update(self)
		return
	}
	tx.Create(self)
}

// restoreGateway lets devices enter at the restored node if that replaces their entry: the same machine, or the only manager.
func restoreGateway(tx *store.Tx, id string, cfg RestoreConfig) {
	g := *cmp.Or(tx.Gateway(), &store.Gateway{})
	n := tx.Node(g.Entry)
	if n == nil {
		return
	}
	alone := !slices.ContainsFunc(tx.Nodes(), func(o *store.Node) bool { return o.ID != n.ID && o.ManagerStatus != nil })
	if alone || strings.EqualFold(n.Hostname(), cfg.Description.Hostname) || n.DataAddr == identity.DataAddr(cfg.DataAddr) {
		g.Entry = id
		tx.Update(&g)
	}
}

// abandonVolumeOps ends the operations on volumes, and all that they still had to remove. The data may have moved on since the backup, so a
// copy that was old then may be the only one now.
func abandonVolumeOps(tx *store.Tx) {
	for _, op := range tx.VolumeOps() {
		next := *op
		if !op.Ended() {
			next.Phase, next.Since, next.Error = store.OpFailed, time.Now().UTC(), "the swarm was restored from a backup"
		}
		next.Cleaned, next.Kept = true, nil
		for _, k := range op.Kept {
			next.Kept = append(next.Kept, store.KeptVolume{Name: k.Name, NodeID: k.NodeID})
		}
		tx.Update(&next)
	}
}

// abandonAddressRequests ends the moves of floating addresses, and forgets who said to hold one. An address that was being created
// stays if it had a holder, since clients may use it by now.
func abandonAddressRequests(tx *store.Tx) {
	for _, a := range tx.Addresses() {
		next := *a
		next.MoveTo, next.Pending = "", a.Pending && a.Last.Node == ""
		tx.Update(&next)
	}
	for _, r := range tx.AddressReports() {
		tx.Remove(r)
	}
}

// forgetProblems removes the problems from the time of the backup, about which the channels may have had all-clears since. The leader
// reports those that still exist as new.
func forgetProblems(tx *store.Tx) {
	for _, p := range tx.Problems() {
		tx.Remove(p)
	}
	for _, c := range tx.Channels() {
		tx.Update(c.Settings())
	}
}

// signRestored returns the certificate of the only manager.
func signRestored(ctx context.Context, cfg RestoreConfig, r Restored) ([]byte, error) {
	root := r.Cluster.SigningRoot()
	ca, err := certs.ParseCA(root.Cert, root.Key)
	if err != nil {
		return nil, err
	}
	id := certs.Identity{NodeID: r.NodeID, ClusterID: r.Cluster.ID, Role: certs.RoleManager}
	var cert []byte
	if ca.HasKey() {
		cert, err = ca.SignVersion(cfg.CSRPEM, id, r.Cluster.Spec.CAConfig.NodeCertExpiry, newestVersion(cfg.Store))
	} else {
		external := externalCAsFor(root.Cert, r.Cluster.Spec.CAConfig.ExternalCAs)
		cert, err = signFirstNode(ctx, external, InitResult{KeyPEM: cfg.KeyPEM, RootPEM: root.Cert}, cfg.CSRPEM, id)
	}
	if err != nil {
		return nil, err
	}
	return append(cert, chainToOldRoot(r.Cluster)...), nil
}

func newestVersion(s *store.Store) (index uint64) {
	s.View(func(v *store.View) { index = v.Index() })
	return index
}
