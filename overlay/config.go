package overlay

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/meshd/meshd/overlay/wellknown"
)

// Config configures an Overlay.
type Config struct {
	// RunDir holds the bpffs, at RunDir/bpf. New mounts it if it is not mounted.
	RunDir string
	// VXLANPort is the UDP port of the tunnels, the same on every node. 0 means
	// 4789 (IANA), which cannot be shared with another overlay on the machine.
	VXLANPort uint16
	// Resync is how often everything is compared with the kernel, or 0 for 10 s. Changes
	// that netlink reports are noticed at once.
	Resync time.Duration
	// Direct lets packets to peers that accept them travel without encapsulation.
	Direct bool
	// Admit asks the host's packet filter about new connections to published ports, and
	// passes those that it accepts to the load balancer; see nft/firewall/admit.go and CanAdmit.
	// That includes the chain DOCKER-USER of iptables, unless KeepFirewall is set.
	Admit bool
	// KeepFirewall leaves the host's firewall unchanged, except for DOCKER-USER, even if it drops by
	// default what containers need.
	KeepFirewall bool
	// KeyFile holds this node's WireGuard keys. The pairs are stored beside it. If it is empty both live as long as the process.
	KeyFile string
	// WireGuardPort is the UDP port of encrypted packets, or 0 for 51820. The next port is used
	// as well, by every other key.
	WireGuardPort uint16
	// KeyOverlap is how long a former WireGuard key is announced after all peers have
	// the new one, or 0 for 10 s.
	KeyOverlap time.Duration
	// NoTCX attaches programs as clsact filters even if the kernel has tcx.
	NoTCX bool
	// Driver is one that Choose returned, or empty for DriverEBPF. DriverBridge ignores Direct,
	// Admit and NoTCX.
	Driver Driver
	// Relay carries multicast and broadcast. It is optional, and is closed with the Overlay.
	Relay  Relay
	Logger *slog.Logger
}

var _ map[Config]bool // it was released as comparable

const (
	defaultVXLANPort     = wellknown.VXLANPort
	defaultWireGuardPort = wellknown.WireGuardPort
	defaultResync        = 10 * time.Second
	// defaultKeyOverlap leaves peers time to notice the new key. They need half a second if they can.
	defaultKeyOverlap = 10 * time.Second
)

func (c Config) withDefaults() Config {
	c.VXLANPort = cmp.Or(c.VXLANPort, defaultVXLANPort)
	c.Resync = cmp.Or(c.Resync, defaultResync)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Driver == DriverBridge {
		c.Direct, c.Admit = false, false
	}
	c.WireGuardPort = cmp.Or(c.WireGuardPort, defaultWireGuardPort)
	c.KeyOverlap = cmp.Or(c.KeyOverlap, defaultKeyOverlap)
	return c
}

// complete fills in what s leaves to the configuration.
func (c Config) complete(s State) State {
	s.VXLANPort = cmp.Or(s.VXLANPort, c.VXLANPort)
	s.WireGuardPort = cmp.Or(s.WireGuardPort, c.WireGuardPort)
	return s.withSecondAddrs()
}

func bpfDir(runDir string) string { return filepath.Join(runDir, "bpf") }

// Driver says what forwards packets between containers. See DESIGN.md.
type Driver string

// The drivers.
const (
	// DriverEBPF uses eBPF programs on each device.
	DriverEBPF Driver = "ebpf"
	// DriverBridge uses the kernel's own routing and packet filter, without any eBPF.
	DriverBridge Driver = "bridge"
	// DriverAuto is the first of these that the kernel supports.
	DriverAuto Driver = "auto"
)
