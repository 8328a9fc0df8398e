package ebpf

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/cilium/ebpf"
)

// Config configures a Balancer.
type Config struct {
	// HooksPath is the path of the overlay's pinned program array, mesh_stages.
	HooksPath string
	// PinDir is a directory on a bpffs for maps and links. New creates it.
	PinDir string
	// CgroupPath is the root of the cgroup2 tree. The default is a private mount of it.
	CgroupPath string
	// Connections is the number of connections that can be tracked. Each takes two entries of about
	// 170 bytes. There is room for another 50% from clients that exceed their share. Default 65536.
	Connections uint32
	// Mode selects where VIPs are translated. The default is ModeAuto.
	Mode Mode
	// NoSockets leaves the VIPs of containers' sockets to another balancer, see ipvs.Layers.
	NoSockets bool
	// Admit lets the host's packet filter decide on new connections to published ports. The
	// overlay's Config.Admit must be set as well: it returns accepted packets to lo.
	Admit bool
	// Logger logs warnings. The default is slog's.
	Logger *slog.Logger

	backends uint32 // size of the maps returned by growing
}

// Mode selects where VIPs are translated to backends.
type Mode string

// The modes. All of them also translate packets, for published ports, sockets that the programs on
// the cgroup root do not see, and the first connection of a container.
const (
	// ModeAuto translates when a socket connects if the kernel supports it, and otherwise packets.
	ModeAuto Mode = "auto"
	// ModeSocket is like ModeAuto, but fails if the kernel does not support it.
	ModeSocket Mode = "socket"
	// ModePacket translates packets only.
	ModePacket Mode = "packet"
)

// ErrUnknownMode is returned for a Mode that is none of the above.
var ErrUnknownMode = errors.New("load balancer mode must be auto, socket or packet")

// flags returns the flags of struct node.
func (c Config) flags() uint32 {
	var out uint32
	if c.Mode != ModePacket && !c.NoSockets {
		out |= nodeSockets
	}
	if c.Admit {
		out |= nodeAdmit
	}
	return out
}

// Hash maps cost memory and time for their maximum size, even when they are empty: 16 MiB for a million
// entries, and milliseconds for each time they are read. So the maps with an entry for each backend
// start small. When one is full, larger maps replace them, and connections are migrated as after
// a change of the layout.
const (
	minBackends = 1 << 14
	maxBackends = 1 << 20
	growth      = 8
)

// Numbers of connections that the programs remember by default; see stage/table.h.
const (
	defaultConnections = 1 << 16
	// clientConnections is the share of one client.
	clientConnections = defaultConnections / 8
	// unassuredConnections is the combined share of all connections whose client address may be forged.
	unassuredConnections = defaultConnections / 4
	// replaceableConnections is the additional room for clients beyond their share.
	replaceableConnections = defaultConnections / 2
)

// growing returns the maps that have at least one entry for each backend of a service.
func growing() []string {
	return []string{balanceMapSlots, balanceMapBackends, balanceMapLoads, balanceMapHealth, balanceMapTargets}
}

// size sets the configured sizes in spec.
func (c Config) size(spec *ebpf.CollectionSpec) error {
	for name, n := range map[string]uint32{
		"connections": c.Connections, "client_connections": c.share(clientConnections),
		"unassured_connections": c.share(unassuredConnections), "replaceable_connections": c.share(replaceableConnections),
	} {
		if v := spec.Variables[name]; v != nil {
			if err := v.Set(n); err != nil {
				return fmt.Errorf("variable %s: %w", name, err)
			}
		}
	}
	for name, m := range spec.Maps {
		switch {
		case name == balanceMapFlows:
			m.MaxEntries = 2 * (c.Connections + c.share(replaceableConnections))
		case name == balanceMapReplaceable:
			m.MaxEntries = c.share(replaceableConnections)
		case slices.Contains(growing(), name):
			m.MaxEntries = c.backends
		}
	}
	return nil
}

// share scales n, a part of defaultConnections, to the configured number of connections.
func (c Config) share(n uint32) uint32 { return c.Connections / (defaultConnections / n) }
