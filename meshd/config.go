package meshd

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Config configures the daemon of a node.
type Config struct {
	// StateDir holds state that must survive a reboot: keys, raft log and membership.
	StateDir string
	// RunDir holds state that must survive a restart of the daemon, but not a reboot: eBPF objects and sockets.
	RunDir string
	// Socket is the path of the API's unix socket.
	Socket string
	// Group is the name or the ID of a group that may use Socket, in addition to root. It is optional.
	Group string
	// Hosts lists further addresses of the API, in the form tcp://address:port; see CheckHosts.
	Hosts []string
	// TLS makes Hosts require client certificates. It is optional.
	TLS *APITLS
	// InsecureTCP allows Hosts without TLS that other machines can reach.
	InsecureTCP bool
	// AuditLog is the file that records requests which may change something. "-" means standard output. If it is empty, there is
	// no audit log.
	AuditLog string
	// Engine is the path of the local Docker Engine's unix socket.
	Engine string
	// PluginDir is the directory in which the engine looks for network drivers.
	PluginDir string
	// BesideSwarm lets this node work while the engine is in a Docker swarm. The default ports are then others than Docker's.
	BesideSwarm bool
	// DataPathPort is the UDP port of VXLAN if `swarm init` does not set one. The default is DefaultDataPathPort, or another
	// one if that is in use.
	DataPathPort uint16
	// GossipPort is the TCP and UDP port by which nodes detect failures of each other. It is the same on all nodes of a cluster.
	// The default is the swarm's. A new swarm takes DefaultGossipPort, or another one if that is in use.
	GossipPort uint16
	// Encrypt selects the encrypted networks of a new swarm. store.EncryptAll encrypts all networks, including the mesh network. By
	// default, only networks with the option encrypted are.
	Encrypt string
	// WireGuardPort is the UDP port of encrypted packets between nodes. They also use the next port. The default is the swarm's. A new
	// swarm takes DefaultWireGuardPort, or another one if that is in use.
	WireGuardPort uint16
	// DirectRouting sends packets without VXLAN to nodes on the same link, if they arrive there, and accepts such packets; see
	// overlay/DESIGN.md.
	DirectRouting bool
	// Datapath selects what carries packets between containers; see overlay.Driver. The default is auto.
	Datapath string
	// Balancer is BalancerAuto, BalancerEBPF or BalancerIPVS. The default is BalancerAuto.
	Balancer string
	// BalancerMode selects where eBPF translates virtual IPs to backends; see ebpf.Mode in ipvs/ebpf. The default is auto.
	BalancerMode string
	// MaxConnections is the number of open connections at which the eBPF data path refuses new ones. The default depends on the
	// machine's memory.
	MaxConnections int
	// KeepFirewall leaves the host's packet filter unchanged, even if it drops packets by default that containers and published ports
	// need.
	KeepFirewall bool
	// BypassFirewall makes published ports ignore the host's packet filter.
	BypassFirewall bool
	// PublishOn lists the interfaces, addresses and prefixes that published ports listen on if their service does not choose any. By
	// default, they listen on all addresses.
	PublishOn string
	// MeshSubnet is the range of the mesh network of a new swarm. If it is not valid, meshd chooses one.
	MeshSubnet netip.Prefix
	// MetricsAddr is a TCP address where anybody can read the metrics, or with the host observe.ClusterHost only machines of the cluster. If it
	// is empty, they are only on Socket.
	MetricsAddr string
	// AllowPrivileged allows tasks with the labels mesh.privileged and mesh.devices on this node.
	AllowPrivileged bool
	// HTTPProxy is the program that serves services by host name. If it is empty, this node serves none.
	HTTPProxy string
	// HTTPAccessLog is a file that gets a line for each request by host name. If it is empty, there is none.
	HTTPAccessLog string
	// PreferOffline asks registries only for images that the engine does not have yet.
	PreferOffline bool
	// CredentialHelpers names the Docker credential helpers that a manager runs, each as REGISTRY=HELPER.
	CredentialHelpers []string
	// HookDir has the programs that move floating IPs in a cloud. The default is DefaultHookDir.
	HookDir string
	// Version is the version that the API reports.
	Version string
	Logger  *slog.Logger
}

// DefaultHookDir is the default of Config.HookDir.
const DefaultHookDir = "/etc/meshd/hooks"

// APITLS names the PEM files of the API's TCP listeners.
type APITLS = sockets.TLS

// CheckHosts returns an error if the addresses of the API are invalid or unsafe.
func (c Config) CheckHosts() error { return c.tcp().Check() }

func (c Config) tcp() sockets.TCP {
	return sockets.TCP{Hosts: c.Hosts, TLS: c.TLS, Insecure: c.InsecureTCP, Logger: c.Logger}
}

// Defaults for an installation from a package.
const (
	DefaultStateDir     = "/var/lib/meshd"
	DefaultRunDir       = "/run/meshd"
	DefaultSocket       = "/run/meshd/meshd.sock"
	DefaultEngine       = "unix:///var/run/docker.sock"
	DefaultPluginDir    = "/run/docker/plugins"
	DefaultDataPathPort = wellknown.VXLANPort
	DefaultControlPort  = wellknown.ControlPort
	DefaultGossipPort   = wellknown.GossipPort
	// DefaultWireGuardPort is the default port of WireGuard's own tools.
	DefaultWireGuardPort = wellknown.WireGuardPort
)

// Values of Config.Balancer.
const (
	BalancerAuto = dataplane.BalancerAuto
	BalancerEBPF = dataplane.BalancerEBPF
	BalancerIPVS = dataplane.BalancerIPVS
)

// check finds bad fields before any part has changed the machine.
func (c Config) check() error {
	if err := machine.CheckMeshSubnet(c.MeshSubnet); err != nil {
		return err
	}
	if n := c.MaxConnections; n != 0 && (n < int(conntable.MinLimit) || n > int(conntable.MaxLimit)) {
		return fmt.Errorf("--max-connections %d: want a number from %d to %d", n, conntable.MinLimit, conntable.MaxLimit)
	}
	if _, err := credentials.New(c.CredentialHelpers); err != nil {
		return err
	}
	if c.PublishOn != "" {
		if err := plan.CheckAddresses(c.PublishOn); err != nil {
			return fmt.Errorf("addresses of published ports: %w", err)
		}
	}
	return nil
}

// ports returns the configured ports, or their defaults.
func (c Config) ports() ports.Ports {
	p := ports.Default()
	if c.BesideSwarm {
		p = ports.BesideSwarm()
	}
	return ports.Ports{
		Control: p.Control, Gossip: cmp.Or(c.GossipPort, p.Gossip), DataPath: cmp.Or(c.DataPathPort, p.DataPath),
		WireGuard: cmp.Or(c.WireGuardPort, p.WireGuard),
		Given:     ports.Given{Gossip: c.GossipPort != 0, DataPath: c.DataPathPort != 0, WireGuard: c.WireGuardPort != 0},
	}
}

func (c Config) keyFile() string      { return filepath.Join(c.StateDir, "wireguard.json") }
func (c Config) taskFilesDir() string { return filepath.Join(c.StateDir, "tasks") }
func (c Config) nodesFile() string    { return filepath.Join(c.StateDir, "nodes.json") }
func (c Config) recordFile() string   { return filepath.Join(c.StateDir, "connections.json") }
func (c Config) logsDir() string      { return filepath.Join(c.StateDir, "logs") }
func (c Config) imagesDir() string    { return filepath.Join(c.StateDir, "images") }
func (c Config) proofFile() string    { return filepath.Join(c.StateDir, "trial.json") }
func (c Config) hadEBPFFile() string  { return filepath.Join(c.StateDir, "had-ebpf") }
func (c Config) driverDir() string    { return filepath.Join(c.StateDir, "driver") }
func (c Config) namesFile() string    { return filepath.Join(c.RunDir, "names.json") }
func (c Config) meterFile() string    { return filepath.Join(c.RunDir, "meter.json") }
func (c Config) floatingFile() string { return filepath.Join(c.RunDir, "floating.json") }
func (c Config) movesFile() string    { return filepath.Join(c.RunDir, "moves.json") }
func (c Config) witnessFile() string  { return filepath.Join(c.RunDir, "witness") }
func (c Config) fenceDir() string     { return filepath.Join(c.RunDir, "fence") }
func (c Config) readersDir() string   { return filepath.Join(c.RunDir, "readers") }
func (c Config) viewersDir() string   { return filepath.Join(c.RunDir, "viewers") }
func (c Config) tasksDir() string     { return filepath.Join(c.RunDir, "tasks") }
func (c Config) pluginSocket() string { return filepath.Join(c.PluginDir, "meshd.sock") }

// openAudit opens the audit log. It returns nil if there is none.
func (c Config) openAudit() (io.Writer, error) {
	switch c.AuditLog {
	case "":
		return nil, nil
	case "-":
		return os.Stdout, nil
	}
	f, err := os.OpenFile(c.AuditLog, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the audit log: %w", err)
	}
	return f, nil
}
