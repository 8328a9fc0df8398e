// Package compat represents a program of a user. It uses everything that the importable packages exported at commit 4fe5488, the first release. The test passes if
// it compiles. When a name changes, the old one must stay as a deprecated alias, and this package keeps using it.
package compat

import (
	"context"
	"crypto/cipher"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/dispatcher"
	"github.com/meshd/meshd/orchestrator/journal"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Package certs.
var (
	_ = certs.CA{}
	_ = func(v *certs.CA) func() []byte { return v.CertPEM }
	_ = func(v *certs.CA) func(next *certs.CA) ([]byte, error) { return v.CrossSign }
	_ = func(v *certs.CA) func() bool { return v.HasKey }
	_ = func(v *certs.CA) func() (subject []byte, publicKey []byte) { return v.Issuer }
	_ = func(v *certs.CA) func() []byte { return v.KeyPEM }
	_ = func(v *certs.CA) func(csrPEM []byte, id certs.Identity, life time.Duration) ([]byte, error) {
		return v.Sign
	}
	_ = (func(certPEM []byte, csrPEM []byte, rootPEM []byte, want certs.Identity) error)(certs.CheckCert)
	_ = (func(dir string, keyPEM []byte, certPEM []byte, rootPEM []byte) (*certs.Keeper, error))(certs.Create)
	_ = certs.DefaultLife
	_ = (func(rootPEM []byte) (string, error))(certs.Digest)
	_ = (error)(certs.ErrBlocked)
	_ = (error)(certs.ErrForeign)
	_ = (error)(certs.ErrLocked)
	_ = (error)(certs.ErrRole)
	_ = (error)(certs.ErrToken)
	_ = (error)(certs.ErrUnlockKey)
	_ = certs.Identity{NodeID: *new(string), ClusterID: *new(string), Role: *new(certs.Role)}
	_ = (func(c *x509.Certificate) (certs.Identity, error))(certs.IdentityOf)
	_ = (func(t certs.Token, protos ...string) *tls.Config)(certs.JoinTLS)
	_ = certs.Keeper{}
	_ = func(v *certs.Keeper) func(c *x509.Certificate) (certs.Identity, error) { return v.Admit }
	_ = func(v *certs.Keeper) func(protos ...string) *tls.Config { return v.ClientTLS }
	_ = func(v *certs.Keeper) func() uint64 { return v.Generation }
	_ = func(v *certs.Keeper) func() certs.Identity { return v.Identity }
	_ = func(v *certs.Keeper) func() (subject []byte, publicKey []byte) { return v.Issuer }
	_ = func(v *certs.Keeper) func(v *certs.Vault) error { return v.Keep }
	_ = func(v *certs.Keeper) func() time.Time { return v.NotAfter }
	_ = func(v *certs.Keeper) func() error { return v.Remove }
	_ = func(v *certs.Keeper) func() time.Time { return v.RenewAt }
	_ = func(v *certs.Keeper) func(keyPEM []byte, certPEM []byte, rootPEM []byte) error { return v.Replace }
	_ = func(v *certs.Keeper) func() (keyPEM []byte, csrPEM []byte, err error) { return v.Request }
	_ = func(v *certs.Keeper) func() []byte { return v.RootPEM }
	_ = func(v *certs.Keeper) func(protos ...string) *tls.Config { return v.ServerTLS }
	_ = func(v *certs.Keeper) func(blocked func(nodeID string) bool) { return v.SetBlocked }
	_ = func(v *certs.Keeper) func(chain []*x509.Certificate) (certs.Identity, error) { return v.Verify }
	_ = (func(dir string, v *certs.Vault) (*certs.Keeper, error))(certs.Load)
	_ = (func() (*certs.CA, error))(certs.NewCA)
	_ = (func() (keyPEM []byte, csrPEM []byte, err error))(certs.NewRequest)
	_ = (func(rootPEM []byte) (string, error))(certs.NewToken)
	_ = (func() certs.UnlockKey)(certs.NewUnlockKey)
	_ = (func(csrPEM []byte) (string, error))(certs.NodeID)
	_ = (func(dir string, unlock certs.UnlockKey, create bool) (*certs.Vault, error))(certs.OpenVault)
	_ = (func(certPEM []byte, keyPEM []byte) (*certs.CA, error))(certs.ParseCA)
	_ = (func(text string) (certs.Token, error))(certs.ParseToken)
	_ = (func(text string) (certs.UnlockKey, error))(certs.ParseUnlockKey)
	_ = *new(certs.Role)
	_ = certs.RoleManager
	_ = certs.RoleWorker
	_ = (func(a []byte, b []byte) bool)(certs.SameCert)
	_ = (func(aead cipher.AEAD, data []byte, aad []byte) ([]byte, error))(certs.Seal)
	_ = certs.Token{Digest: *new(string), Secret: *new(string)}
	_ = func(v *certs.Token) func(o certs.Token) bool { return v.Equal }
	_ = func(v *certs.Token) func() string { return v.String }
	_ = *new(certs.UnlockKey)
	_ = func(v *certs.UnlockKey) func() string { return v.String }
	_ = (func(aead cipher.AEAD, data []byte, aad []byte) ([]byte, error))(certs.Unseal)
	_ = certs.Vault{}
	_ = func(v *certs.Vault) func() cipher.AEAD { return v.AEAD }
	_ = func(v *certs.Vault) func(unlock certs.UnlockKey) error { return v.Lock }
)

// Package dns.
var (
	_ = dns.Answer{Client: *new(bool), Known: *new(bool), Addrs: *new([]netip.Addr), Upstreams: *new([]netip.AddrPort)}
	_ = dns.AnswerCount{Source: *new(string), Rcode: *new(string), Count: *new(uint64)}
	_ = dns.Client{Zones: *new([]string), Names: *new(map[string][]netip.Addr), Upstreams: *new([]netip.AddrPort), Decline: *new(bool)}
	_ = dns.Config{Logger: *new(*slog.Logger), TTL: *new(time.Duration), Timeout: *new(time.Duration), Forwards: *new(int), CacheSize: *new(int), Sockets: *new(int), Clock: *new(func() time.Time)}
	_ = dns.Difference{What: *new(string), Want: *new(string), Have: *new(string)}
	_ = dns.Latency{Source: *new(string), Count: *new(uint64), Sum: *new(time.Duration), Buckets: *new(map[time.Duration]uint64)}
	_ = dns.Name{Addrs: *new([]netip.Addr), Targets: *new([]dns.Target), TTL: *new(time.Duration)}
	_ = (func(cfg dns.Config) *dns.Server)(dns.New)
	_ = dns.NotKept
	_ = dns.Server{}
	_ = func(v *dns.Server) func(state dns.State) []dns.Difference { return v.Differences }
	_ = func(v *dns.Server) func(from netip.Addr, name string) dns.Answer { return v.Lookup }
	_ = func(v *dns.Server) func(ctx context.Context, timeout time.Duration) map[netip.AddrPort]error {
		return v.Probe
	}
	_ = func(v *dns.Server) func(ctx context.Context) error { return v.Run }
	_ = func(v *dns.Server) func(state dns.State) { return v.Set }
	_ = func(v *dns.Server) func() dns.Stats { return v.Stats }
	_ = dns.State{Listen: *new([]netip.AddrPort), Zones: *new(map[string]dns.Zone), Clients: *new(map[netip.Addr]dns.Client), Ours: *new([]netip.Prefix), Upstreams: *new([]netip.AddrPort)}
	_ = dns.Stats{Answers: *new([]dns.AnswerCount), Latency: *new([]dns.Latency), Shed: *new(uint64)}
	_ = (func(path string) []string)(dns.SystemSearch)
	_ = (func(path string) []netip.AddrPort)(dns.SystemUpstreams)
	_ = dns.Target{Name: *new(string), Port: *new(uint16)}
	_ = dns.Zone{Names: *new(map[string]dns.Name), Reverse: *new(map[netip.Addr]string), Network: *new(string)}
)

// Package ipvs.
var (
	_ = *new(ipvs.Algorithm)
	_ = (func() []ipvs.Algorithm)(ipvs.Algorithms)
	_ = ipvs.AnyProtocol
	_ = ipvs.Backend{Addr: *new(netip.Addr), Port: *new(uint16), Draining: *new(bool), Away: *new(bool), Weight: *new(uint16), Local: *new(bool), Ejected: *new(bool)}
	_ = *new(ipvs.Balancer)
	_ = func(v ipvs.Balancer) func() error { return v.Close }
	_ = func(v ipvs.Balancer) func(ipvs.State) error { return v.Set }
	_ = ipvs.Client{Addrs: *new([]ipvs.ClientAddr)}
	_ = ipvs.ClientAddr{VNI: *new(uint32), Addr: *new(netip.Addr)}
	_ = ipvs.CutShort
	_ = (func(have ipvs.State, want ipvs.State) ipvs.Plan)(ipvs.Diff)
	_ = ipvs.Difference{Kind: *new(string), What: *new(string), Want: *new(string), Have: *new(string)}
	_ = ipvs.Ejected{Suspect: *new(ipvs.Suspect), Service: *new(string), Until: *new(time.Time), Times: *new(int)}
	_ = ipvs.Ejection{After: *new(int), Within: *new(time.Duration), First: *new(time.Duration), Longest: *new(time.Duration)}
	_ = ipvs.EjectionCount{Key: *new(ipvs.Key), Service: *new(string), Failure: *new(ipvs.Failure)}
	_ = *new(ipvs.Failure)
	_ = func(v *ipvs.Failure) func() string { return v.String }
	_ = *new(ipvs.Holder)
	_ = func(v ipvs.Holder) func() (ipvs.State, error) { return v.Held }
	_ = *new(ipvs.Inspector)
	_ = func(v ipvs.Inspector) func() ([]ipvs.Difference, error) { return v.Damage }
	_ = ipvs.Keeper{}
	_ = func(v *ipvs.Keeper) func() error { return v.Close }
	_ = func(v *ipvs.Keeper) func(s ipvs.State) ([]ipvs.Difference, error) { return v.Differences }
	_ = func(v *ipvs.Keeper) func() []ipvs.Ejected { return v.Ejected }
	_ = func(v *ipvs.Keeper) func() map[ipvs.EjectionCount]uint64 { return v.Ejections }
	_ = func(v *ipvs.Keeper) func() map[string]uint64 { return v.Repairs }
	_ = func(v *ipvs.Keeper) func(ctx context.Context) error { return v.Run }
	_ = func(v *ipvs.Keeper) func(s ipvs.State) error { return v.Set }
	_ = ipvs.KeeperConfig{Retry: *new(time.Duration), Look: *new(time.Duration), Resync: *new(time.Duration), Logger: *new(*slog.Logger)}
	_ = ipvs.Key{VNI: *new(uint32), VIP: *new(netip.Addr), Port: *new(uint16), Protocol: *new(ipvs.Protocol)}
	_ = func(v *ipvs.Key) func() bool { return v.Everywhere }
	_ = func(v *ipvs.Key) func() bool { return v.Published }
	_ = func(v *ipvs.Key) func() string { return v.String }
	_ = ipvs.Layers{Node: *new(interface {
		ipvs.Balancer
		ipvs.Holder
	}), Inside: *new(interface {
		ipvs.Balancer
		ipvs.Holder
	}), Leads: *new(bool), Marker: *new(string)}
	_ = func(v *ipvs.Layers) func() error { return v.Close }
	_ = func(v *ipvs.Layers) func() ([]ipvs.Difference, error) { return v.Damage }
	_ = func(v *ipvs.Layers) func() (ipvs.State, error) { return v.Held }
	_ = func(v *ipvs.Layers) func() bool { return v.Left }
	_ = func(v *ipvs.Layers) func(s ipvs.State) error { return v.Set }
	_ = func(v *ipvs.Layers) func(ctx context.Context, report func(ipvs.Suspect)) error { return v.Suspects }
	_ = ipvs.LeastConn
	_ = ipvs.Maglev
	_ = (func(backends []ipvs.Backend) []int)(ipvs.MaglevTable)
	_ = ipvs.MaxAffinity
	_ = ipvs.MaxEjection
	_ = ipvs.MaxFailures
	_ = ipvs.MaxWeight
	_ = ipvs.NetworkError{VNI: *new(uint32), Err: *new(error)}
	_ = func(v *ipvs.NetworkError) func() string { return v.Error }
	_ = func(v *ipvs.NetworkError) func() error { return v.Unwrap }
	_ = (func(b ipvs.Balancer, c ipvs.KeeperConfig) *ipvs.Keeper)(ipvs.NewKeeper)
	_ = ipvs.NoAnswer
	_ = (func(s ipvs.State) (ipvs.State, error))(ipvs.Normalize)
	_ = ipvs.Plan{AddAddrs: *new([]netip.Addr), Put: *new([]ipvs.Service), PublishedChanged: *new(bool), MeshChanged: *new(bool), PutClients: *new([]ipvs.Client), RemoveClients: *new([]ipvs.ClientAddr), Remove: *new([]ipvs.Key), RemoveAddrs: *new([]netip.Addr)}
	_ = func(v *ipvs.Plan) func() bool { return v.Empty }
	_ = *new(ipvs.Protocol)
	_ = ipvs.Random2
	_ = ipvs.RoundRobin
	_ = ipvs.Service{Key: *new(ipvs.Key), Name: *new(string), Backends: *new([]ipvs.Backend), Algorithm: *new(ipvs.Algorithm), Affinity: *new(time.Duration), PreferLocal: *new(bool), LocalOnly: *new(bool), DirectReturn: *new(bool), Ejection: *new(ipvs.Ejection)}
	_ = func(v *ipvs.Service) func() []ipvs.Backend { return v.Choosable }
	_ = func(v *ipvs.Service) func() bool { return v.Everywhere }
	_ = func(v *ipvs.Service) func() bool { return v.Published }
	_ = func(v *ipvs.Service) func() string { return v.String }
	_ = ipvs.State{Services: *new([]ipvs.Service), NodeAddrs: *new([]netip.Addr), MeshVNI: *new(uint32), MeshAddr: *new(netip.Addr), TunnelAddr: *new(netip.Addr), TunnelLimit: *new(int), Clients: *new([]ipvs.Client)}
	_ = func(v *ipvs.State) func() netip.Addr { return v.Loopback4 }
	_ = func(v *ipvs.State) func() netip.Addr { return v.Loopback6 }
	_ = ipvs.Suspect{Key: *new(ipvs.Key), Addr: *new(netip.Addr), Port: *new(uint16), Asked: *new(uint16), Protocol: *new(ipvs.Protocol), Failure: *new(ipvs.Failure), Count: *new(int)}
	_ = ipvs.TCP
	_ = ipvs.UDP
	_ = *new(ipvs.Witness)
	_ = func(v ipvs.Witness) func(ctx context.Context, report func(ipvs.Suspect)) error { return v.Suspects }
)

// Package overlay.
var (
	_ = overlay.Arrival{Small: *new(bool), Full: *new(bool), Size: *new(int)}
	_ = func(v *overlay.Arrival) func() string { return v.String }
	_ = overlay.Attachment{ID: *new(string), NetworkID: *new(string), VNI: *new(uint32), Addrs: *new([]netip.Prefix), MAC: *new(string), TaskID: *new(string), Mesh: *new(bool)}
	_ = (func() bool)(overlay.CanAdmit)
	_ = (func() (inKernel bool, err error))(overlay.CanEncrypt)
	_ = (func() error)(overlay.CanFilter)
	_ = (func() error)(overlay.CanForward)
	_ = (func() error)(overlay.CanRunPrograms)
	_ = (func() error)(overlay.CanTunnel)
	_ = func() (d overlay.Driver, why string, err error) { return overlay.Choose(overlay.DriverAuto) }
	_ = (func() ([]string, error))(overlay.ClosedChains)
	_ = overlay.Config{RunDir: *new(string), VXLANPort: *new(uint16), Resync: *new(time.Duration), Direct: *new(bool), Admit: *new(bool), KeyFile: *new(string), WireGuardPort: *new(uint16), KeyOverlap: *new(time.Duration), NoTCX: *new(bool), Driver: *new(overlay.Driver), Logger: *new(*slog.Logger)}
	_ = overlay.Difference{Kind: *new(string), What: *new(string), Want: *new(string), Have: *new(string)}
	_ = *new(overlay.Driver)
	_ = overlay.DriverAuto
	_ = overlay.DriverBridge
	_ = overlay.DriverEBPF
	_ = overlay.EncryptedPeer{ID: *new(string), Addr: *new(netip.Addr), Down: *new(bool), Epoch: *new(uint64), Keyed: *new(bool), Status: *new(wireguard.Status)}
	_ = func(v *overlay.EncryptedPeer) func(now time.Time) bool { return v.Silent }
	_ = func(v *overlay.EncryptedPeer) func(now time.Time) bool { return v.Unreached }
	_ = overlay.Endpoint{VNI: *new(uint32), Addr: *new(netip.Addr), Node: *new(netip.Addr)}
	_ = (error)(overlay.ErrBadAttachment)
	_ = overlay.Fill{Entries: *new(int), Capacity: *new(int)}
	_ = (func() bool)(overlay.HasIPv6)
	_ = (func(runDir string) string)(overlay.HooksPath)
	_ = overlay.HostRoute{Prefix: *new(netip.Prefix), Device: *new(string), Gateway: *new(netip.Addr)}
	_ = func(v *overlay.HostRoute) func() string { return v.String }
	_ = func(v *overlay.HostRoute) func() bool { return v.Wide }
	_ = (func() ([]overlay.HostRoute, error))(overlay.HostRoutes)
	_ = (func(a netip.Addr) string)(overlay.MACFor)
	_ = overlay.Network{ID: *new(string), Name: *new(string), VNI: *new(uint32), Subnets: *new([]netip.Prefix), Gateways: *new([]netip.Addr), Transport: *new(overlay.Transport), Mesh: *new(bool), Internal: *new(bool)}
	_ = overlay.NetworkError{VNI: *new(uint32), Err: *new(error)}
	_ = func(v *overlay.NetworkError) func() string { return v.Error }
	_ = func(v *overlay.NetworkError) func() error { return v.Unwrap }
	_ = (func(cfg overlay.Config) (*overlay.Overlay, error))(overlay.New)
	_ = overlay.Overlay{}
	_ = func(v *overlay.Overlay) func(a overlay.Attachment) (peerName string, err error) { return v.Attach }
	_ = func(v *overlay.Overlay) func() []overlay.Attachment { return v.Attachments }
	_ = func(v *overlay.Overlay) func() error { return v.Close }
	_ = func(v *overlay.Overlay) func(id string) error { return v.Detach }
	_ = func(v *overlay.Overlay) func(s overlay.State) ([]overlay.Difference, error) { return v.Differences }
	_ = func(v *overlay.Overlay) func() (map[string]uint64, error) { return v.Drops }
	_ = func(v *overlay.Overlay) func() []overlay.EncryptedPeer { return v.EncryptedPeers }
	_ = func(v *overlay.Overlay) func() map[string]overlay.Fill { return v.Fill }
	_ = func(v *overlay.Overlay) func() string { return v.HooksPath }
	_ = func(v *overlay.Overlay) func() ([]wireguard.PublicKey, <-chan struct{}) { return v.Keys }
	_ = func(v *overlay.Overlay) func(vni uint32, addr netip.Addr) (*os.File, error) { return v.Namespace }
	_ = func(v *overlay.Overlay) func(vni uint32, to netip.Addr) (overlay.Path, error) { return v.Path }
	_ = func(v *overlay.Overlay) func(ctx context.Context) (map[netip.Addr]overlay.Arrival, error) {
		return v.Reach
	}
	_ = func(v *overlay.Overlay) func() map[string]uint64 { return v.Repairs }
	_ = func(v *overlay.Overlay) func(ctx context.Context) error { return v.Run }
	_ = func(v *overlay.Overlay) func(s overlay.State) error { return v.Set }
	_ = func(v *overlay.Overlay) func() map[overlay.Transport]int { return v.Transports }
	_ = func(v *overlay.Overlay) func() int { return v.TunnelLimit }
	_ = overlay.Path{Place: *new(overlay.Place), Network: *new(bool), Device: *new(string), Attachment: *new(overlay.Attachment), Guarded: *new(bool), Node: *new(netip.Addr), Peer: *new(bool), Tunnel: *new(bool), Way: *new(link.Way), NoWay: *new(string), Direct: *new(bool), Encrypted: *new(bool), Sealed: *new(bool), Returns: *new(bool), Overhead: *new(int), MTU: *new(int)}
	_ = overlay.Peer{ID: *new(string), Addr: *new(netip.Addr), Transport: *new(overlay.Transport), Keys: *new([]wireguard.PublicKey), Down: *new(bool)}
	_ = *new(overlay.Place)
	_ = overlay.PlaceHere
	_ = overlay.PlaceNode
	_ = overlay.PlaceNowhere
	_ = overlay.PlaceSelf
	_ = overlay.State{ID: *new(string), Local: *new(netip.Addr), VXLANPort: *new(uint16), KeyEpoch: *new(uint64), Peers: *new([]overlay.Peer), Networks: *new([]overlay.Network), Endpoints: *new([]overlay.Endpoint)}
	_ = *new(overlay.Transport)
	_ = overlay.TransportDefault
	_ = overlay.TransportDirect
	_ = overlay.TransportVXLAN
	_ = overlay.TransportWireGuard
	_ = (func(ctx context.Context, changed func()) error)(overlay.WatchAddrs)
)

// Package meshd.
var (
	_ = meshd.APITLS{CA: *new(string), Cert: *new(string), Key: *new(string)}
	_ = meshd.BalancerAuto
	_ = meshd.BalancerEBPF
	_ = meshd.BalancerIPVS
	_ = meshd.Config{StateDir: *new(string), RunDir: *new(string), Socket: *new(string), Group: *new(string), Hosts: *new([]string), TLS: *new(*meshd.APITLS), InsecureTCP: *new(bool), AuditLog: *new(string), Engine: *new(string), PluginDir: *new(string), DataPathPort: *new(uint16), GossipPort: *new(uint16), Encrypt: *new(string), WireGuardPort: *new(uint16), DirectRouting: *new(bool), Datapath: *new(string), LoadBalancer: *new(string), Balancer: *new(string), BypassFirewall: *new(bool), PublishOn: *new(string), MeshSubnet: *new(netip.Prefix), MetricsAddr: *new(string), AllowPrivileged: *new(bool), PreferOffline: *new(bool), Version: *new(string), Logger: *new(*slog.Logger)}
	_ = func(v *meshd.Config) func() error { return v.CheckHosts }
	_ = meshd.Daemon{}
	_ = func(v *meshd.Daemon) func(ctx context.Context, r protocol.AttachRequest) (agent.AttachmentPlan, error) {
		return v.Attach
	}
	_ = func(v *meshd.Daemon) func(ctx context.Context) doctor.Report { return v.Examine }
	_ = func(v *meshd.Daemon) func(ctx context.Context, r swarm.InitRequest) (string, error) { return v.Init }
	_ = func(v *meshd.Daemon) func(ctx context.Context, r swarm.JoinRequest) error { return v.Join }
	_ = func(v *meshd.Daemon) func(ctx context.Context, force bool) error { return v.Leave }
	_ = func(v *meshd.Daemon) func() (api.Control, bool) { return v.Manager }
	_ = func(v *meshd.Daemon) func(ctx context.Context) error { return v.ShutDown }
	_ = func(v *meshd.Daemon) func() api.Status { return v.Status }
	_ = func(v *meshd.Daemon) func(_ context.Context, text string) error { return v.Unlock }
	_ = meshd.DefaultAPIPort
	_ = meshd.DefaultControlPort
	_ = meshd.DefaultDataPathPort
	_ = meshd.DefaultEngine
	_ = meshd.DefaultGossipPort
	_ = meshd.DefaultPluginDir
	_ = meshd.DefaultRunDir
	_ = meshd.DefaultSocket
	_ = meshd.DefaultStateDir
	_ = meshd.DefaultWireGuardPort
	_ = (error)(meshd.ErrUnknownBalancer)
	_ = (func(cfg meshd.Config, addr netip.AddrPort, k *certs.Keeper) (*meshd.Standalone, error))(meshd.OpenStandalone)
	_ = (func(ctx context.Context, cfg meshd.Config) error)(meshd.Run)
	_ = (func(args []string) error)(meshd.ServeWireGuard)
	_ = meshd.Standalone{}
	_ = func(v *meshd.Standalone) func(ctx context.Context, id string, addr string) error { return v.AddVoter }
	_ = func(v *meshd.Standalone) func() store.Proposer { return v.AsLeader }
	_ = func(v *meshd.Standalone) func(ctx context.Context) error { return v.Barrier }
	_ = func(v *meshd.Standalone) func() error { return v.Bootstrap }
	_ = func(v *meshd.Standalone) func() error { return v.Close }
	_ = func(v *meshd.Standalone) func(ctx context.Context, addr string) error { return v.Enter }
	_ = func(v *meshd.Standalone) func() bool { return v.IsLeader }
	_ = func(v *meshd.Standalone) func() *journal.Journal { return v.Journal }
	_ = func(v *meshd.Standalone) func() (nodeID string, addr string) { return v.Leader }
	_ = func(v *meshd.Standalone) func() (changes <-chan bool, stop func()) { return v.LeaderChanges }
	_ = func(v *meshd.Standalone) func() []consensus.Member { return v.Members }
	_ = func(v *meshd.Standalone) func() http.RoundTripper { return v.Nodes }
	_ = func(v *meshd.Standalone) func(ctx context.Context, b store.Batch) (uint64, error) { return v.Propose }
	_ = func(v *meshd.Standalone) func(ctx context.Context) (map[string]bool, error) { return v.Reachable }
	_ = func(v *meshd.Standalone) func(ctx context.Context, id string) error { return v.Remove }
	_ = func(v *meshd.Standalone) func(ctx context.Context) error { return v.Run }
	_ = func(v *meshd.Standalone) func() error { return v.Snapshot }
	_ = func(v *meshd.Standalone) func() consensus.Stats { return v.Stats }
	_ = func(v *meshd.Standalone) func() *store.Store { return v.Store }
	_ = func(v *meshd.Standalone) func(ctx context.Context) error { return v.TransferLeadership }
	_ = func(v *meshd.Standalone) func() error { return v.Trouble }
	_ = func(v *meshd.Standalone) func(ctx context.Context) ([]string, []dispatcher.Lag, error) {
		return v.Watched
	}
	_ = func(v *meshd.Standalone) func(ctx context.Context, id string) (consensus.Rest, error) {
		return v.Without
	}
	_ = meshd.WireGuardCommand
)
