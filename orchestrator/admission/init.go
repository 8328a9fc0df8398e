package admission

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay/wellknown"
)

// IngressVNI is the VXLAN network identifier of the ingress network. Other networks get higher
// ones.
const IngressVNI = 4096

// Docker's defaults for a new swarm.
const (
	defaultHistory       = 5
	defaultSubnetSize    = 24
	defaultSnapshotEvery = 10000
	defaultSlowFollowers = 500
	defaultElectionTick  = 10
	defaultHeartbeatTick = 1
	clusterName          = "default"
	ingressName          = "ingress"
	vxlanIDOption        = "com.docker.network.driver.overlay.vxlanid_list"
	overlayDriver        = "overlay"
	defaultIPAM          = "default"
	minCertLife          = time.Hour
	defaultMeshSubnet    = "10.255.0.0/16"
	defaultKeptSnapshots = 0
)

// InitConfig describes a new cluster and its first node.
type InitConfig struct {
	Request     swarm.InitRequest
	Description swarm.NodeDescription
	// Addr is the address of the control port (host:port) that other nodes dial.
	Addr string
	// DataAddr is the address to which peers send overlay traffic.
	DataAddr netip.Addr
	// DataPathPort is the UDP port for VXLAN.
	DataPathPort uint16
	// GossipPort and WireGuardPort are those of store.Cluster.
	GossipPort, WireGuardPort uint16
	// MeshSubnet is the subnet of the routing mesh. Its first address is the gateway. The default
	// is 10.255.0.0/16.
	MeshSubnet netip.Prefix
	// IPv6 adds an IPv6 subnet to the routing mesh. It is a unique local one, derived from the
	// cluster ID.
	IPv6 bool
}

// InitResult contains the identity of the first node, and the batch to propose after raft has
// started.
type InitResult struct {
	NodeID    string
	ClusterID string
	KeyPEM    []byte
	CertPEM   []byte
	RootPEM   []byte
	Batch     store.Batch
}

// InitCluster creates the CA, the certificate of the first node and the first objects. It stores
// nothing, but may send requests to external CAs.
func InitCluster(ctx context.Context, f InitConfig) (InitResult, error) {
	ca, err := initialCA(ctx, &f.Request.Spec.CAConfig)
	if err != nil {
		return InitResult{}, err
	}
	key, csr, err := certs.NewRequest()
	if err != nil {
		return InitResult{}, err
	}
	out := InitResult{ClusterID: store.NewID(), KeyPEM: key, RootPEM: ca.CertPEM()}
	if out.NodeID, err = certs.NodeID(csr); err != nil {
		return InitResult{}, err
	}
	c, err := newClusterObject(f, ca, out.ClusterID)
	if err != nil {
		return InitResult{}, err
	}
	id := certs.Identity{NodeID: out.NodeID, ClusterID: out.ClusterID, Role: certs.RoleManager}
	if external := externalCAsFor(out.RootPEM, c.Spec.CAConfig.ExternalCAs); len(external) > 0 {
		out.CertPEM, err = signFirstNode(ctx, external, out, csr, id)
	} else {
		out.CertPEM, err = ca.Sign(csr, id, c.Spec.CAConfig.NodeCertExpiry)
	}
	if err != nil {
		return InitResult{}, err
	}
	n := newNode(out.NodeID, swarm.NodeRoleManager, Candidate{
		Description: f.Description, Availability: f.Request.Availability, Addr: f.Addr, DataAddr: f.DataAddr,
	}, c.TLSInfo)
	n.Status.State = swarm.NodeStateReady
	n.ManagerStatus = &swarm.ManagerStatus{Leader: true, Reachability: swarm.ReachabilityReachable, Addr: f.Addr}
	out.Batch = store.Batch{Time: time.Now().UTC()}
	for _, o := range []store.Object{c, n, newIngress(meshSubnets(f, out.ClusterID), c.EncryptsAll())} {
		out.Batch.Changes = append(out.Batch.Changes,
			store.Change{Action: store.Create, Kind: o.Kind(), Key: o.Key(), Object: o})
	}
	return out, nil
}

// initialCA returns the CA of a new swarm: a new one, the user's, or an external one. It removes
// the user's root and key from the spec, because clients can read it.
func initialCA(ctx context.Context, spec *swarm.CAConfig) (*certs.CA, error) {
	root := store.NextRoot{Cert: []byte(spec.SigningCACert), Key: []byte(spec.SigningCAKey)}
	spec.SigningCACert, spec.SigningCAKey = "", ""
	switch {
	case len(root.Cert) == 0 && len(root.Key) > 0:
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "if a signing CA key is provided, the signing CA cert must also be provided")
	case len(root.Cert) == 0 && len(spec.ExternalCAs) == 0:
		return certs.NewCA()
	case len(root.Cert) == 0:
		var err error
		if root.Cert, err = (externalClient{}).root(ctx, spec.ExternalCAs[0]); err != nil {
			return nil, err
		}
	}
	spec.ExternalCAs = withRootCerts(spec.ExternalCAs, root.Cert)
	return parseRoot(root, spec.ExternalCAs)
}

// signFirstNode gets the certificate of the first node from external CAs. Swarm's managers send a
// client certificate to them. The first node has none yet, so it uses one of a temporary root.
func signFirstNode(ctx context.Context, external []*swarm.ExternalCA, f InitResult, csr []byte, id certs.Identity) ([]byte, error) {
	temporary, err := certs.NewCA()
	if err != nil {
		return nil, err
	}
	certPEM, err := temporary.Sign(csr, id, minCertLife)
	if err != nil {
		return nil, err
	}
	shown, err := tls.X509KeyPair(certPEM, f.KeyPEM)
	if err != nil {
		return nil, err
	}
	client := externalClient{rootPEM: f.RootPEM, certificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &shown, nil }}
	return client.sign(ctx, external, csr, id)
}

func newClusterObject(f InitConfig, ca *certs.CA, id string) (*store.Cluster, error) {
	c := &store.Cluster{RootCert: ca.CertPEM(), RootKey: ca.KeyPEM(), LastVNI: IngressVNI, Level: store.Capability}
	c.PinsVolumes, c.LimitsLogs, c.ClosedByDefault, c.RestrictsMetadata = true, true, true, true
	c.ID = id
	c.Spec, c.HeartbeatSet = withDefaults(f.Request.Spec), f.Request.Spec.Dispatcher.HeartbeatPeriod != 0
	if c.Spec.CAConfig.NodeCertExpiry < minCertLife {
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "minimum certificate expiry time must be at least %v", minCertLife)
	}
	if f.Request.AutoLockManagers {
		c.Spec.EncryptionConfig.AutoLockManagers = true
	}
	SetLock(c, false)
	c.GossipKeys = []store.GossipKey{newGossipKey(time.Now(), true)}
	c.TLSInfo = tlsInfo(ca)
	c.DefaultAddrPool, c.SubnetSize = addrPool(f.Request)
	c.DataPathPort, c.GossipPort, c.WireGuardPort = uint32(f.DataPathPort), f.GossipPort, f.WireGuardPort
	c.DataPathPort = cmp.Or(c.DataPathPort, wellknown.VXLANPort)
	var err error
	if c.JoinTokens.Worker, err = certs.NewToken(c.RootCert); err == nil {
		c.JoinTokens.Manager, err = certs.NewToken(c.RootCert)
	}
	return c, err
}

// addrPool returns the requested address pools and subnet size, or nothing if the user did not
// set them. Docker's client always sends its default size, so that alone does not count.
func addrPool(r swarm.InitRequest) ([]netip.Prefix, uint32) {
	pools, size := r.DefaultAddrPool, cmp.Or(r.SubnetSize, defaultSubnetSize)
	if len(pools) > 0 {
		return pools, size
	}
	if size == defaultSubnetSize {
		return nil, 0
	}
	return []netip.Prefix{ipam.DefaultRange()}, size
}

func tlsInfo(ca *certs.CA) swarm.TLSInfo {
	subject, key := ca.Issuer()
	return swarm.TLSInfo{TrustRoot: string(ca.CertPEM()), CertIssuerSubject: subject, CertIssuerPublicKey: key}
}

func withDefaults(s swarm.Spec) swarm.Spec {
	s.Name = clusterName
	if s.Labels == nil {
		s.Labels = map[string]string{}
	}
	if s.Orchestration.TaskHistoryRetentionLimit == nil {
		s.Orchestration.TaskHistoryRetentionLimit = new(int64(defaultHistory))
	}
	if s.Raft.KeepOldSnapshots == nil {
		s.Raft.KeepOldSnapshots = new(uint64(defaultKeptSnapshots))
	}
	s.Raft.SnapshotInterval = cmp.Or(s.Raft.SnapshotInterval, defaultSnapshotEvery)
	s.Raft.LogEntriesForSlowFollowers = cmp.Or(s.Raft.LogEntriesForSlowFollowers, defaultSlowFollowers)
	s.Raft.ElectionTick = cmp.Or(s.Raft.ElectionTick, defaultElectionTick)
	s.Raft.HeartbeatTick = cmp.Or(s.Raft.HeartbeatTick, defaultHeartbeatTick)
	s.Dispatcher.HeartbeatPeriod = cmp.Or(s.Dispatcher.HeartbeatPeriod, store.DockerHeartbeat)
	s.CAConfig.NodeCertExpiry = cmp.Or(s.CAConfig.NodeCertExpiry, certs.DefaultLife)
	return s
}

// newNode returns the object of a node that joins. The dispatcher updates its state.
func newNode(id string, role swarm.NodeRole, c Candidate, tls swarm.TLSInfo) *store.Node {
	n := &store.Node{DataAddr: identity.DataAddr(c.DataAddr)}
	n.ID = id
	n.Spec.Role = role
	n.Spec.Labels = map[string]string{}
	n.Spec.Availability = c.Availability
	n.Spec.Availability = cmp.Or(n.Spec.Availability, swarm.NodeAvailabilityActive)
	n.Description = protocol.PrintableDescription(c.Description)
	n.Description.TLSInfo = tls
	n.Status = swarm.NodeStatus{State: swarm.NodeStateUnknown, Addr: hostOf(c.Addr)}
	return n
}

// hostOf returns an address without its port, as Docker shows node addresses.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// meshSubnets returns the subnets of the routing mesh.
func meshSubnets(f InitConfig, clusterID string) []netip.Prefix {
	out := []netip.Prefix{cmp.Or(f.MeshSubnet, netip.MustParsePrefix(defaultMeshSubnet))}
	if f.IPv6 {
		out = append(out, ipam.UniqueLocalMesh(clusterID))
	}
	return out
}

// newIngress returns the network of the routing mesh, to which every task is connected.
func newIngress(subnets []netip.Prefix, encrypted bool) *store.Network {
	n := &store.Network{VNI: IngressVNI, Ready: true}
	n.ID = store.NewID()
	n.Spec.Name, n.Spec.Labels = ingressName, map[string]string{}
	n.Spec.Ingress = true
	n.Spec.Scope = "swarm"
	n.Spec.DriverConfiguration = &swarm.Driver{Name: overlayDriver}
	if encrypted {
		n.Spec.DriverConfiguration.Options = map[string]string{store.OptionEncrypted: ""}
	}
	options := swarm.IPAMOptions{Driver: swarm.Driver{Name: defaultIPAM}}
	for _, s := range subnets {
		options.Configs = append(options.Configs, swarm.IPAMConfig{Subnet: s, Gateway: s.Addr().Next()})
		n.Spec.IPv6Enabled = n.Spec.IPv6Enabled || s.Addr().Is6()
	}
	n.Spec.IPAMOptions, n.IPAMOptions = &options, &options
	n.DriverState = swarm.Driver{Name: overlayDriver, Options: map[string]string{vxlanIDOption: strconv.Itoa(IngressVNI)}}
	return n
}
