package ebpf

import (
	"errors"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/internal/conntable"
)

// Config configures a Balancer.
type Config struct {
	// HooksPath is the path of the overlay's pinned program array, mesh_stages.
	HooksPath string
	// PinDir is a directory on a bpffs for maps and links. New creates it.
	PinDir string
	// CgroupPath is the root of the cgroup2 tree. The default is a private mount of it.
	CgroupPath string
	// Connections is the number of open connections at which new ones are refused. Each takes 416 bytes of the kernel's memory, of
	// which 32 are allocated at the start. The default depends on the machine's memory: 98,304 with 2 GiB, and 1,015,808 from 16 GiB.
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

	backends     uint32 // size of the maps returned by perBackend
	manualSweeps bool   // for tests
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
// entries, and milliseconds for each time they are read. So the maps whose size depends on the cluster
// start small. When one is full, larger maps replace them, and connections are migrated as after
// a change of the layout.
const (
	minBackends        = 1 << 14
	maxBackends        = 1 << 20
	maxServices        = 1 << 16
	backendsPerService = 4
	growth             = 8
)

const (
	// entriesPerConnection is the number of entries in flows on the node of the client.
	entriesPerConnection = 2
	// Half of all connections may get another source port on their backend's node, but beyond manyPorts only an eighth.
	manyPorts = 1 << 17
	// cachedPerCPU is the number of free entries of an LRU map that each processor keeps for itself (LOCAL_FREE_TARGET).
	cachedPerCPU = 128
)

// perBackend and perService return the maps that are replaced when they are full.
func perBackend() []string {
	return []string{balanceMapSlots, balanceMapBackends, balanceMapLoads, balanceMapHealth, balanceMapTargets, balanceMapCounters}
}

func perService() []string {
	return []string{balanceMapServices, balanceMapTurns, balanceMapGroups, balanceMapClients}
}

// capacity returns the maximum size of a map, to which it may still have to grow.
func capacity(name string, current int) int {
	switch {
	case slices.Contains(perBackend(), name):
		return maxBackends
	case slices.Contains(perService(), name):
		return maxServices
	}
	return current
}

// size sets the configured sizes in spec.
func (c Config) size(spec *ebpf.CollectionSpec) error {
	for name, m := range spec.Maps {
		switch {
		case name == balanceMapEntered:
			m.MaxEntries = max(m.MaxEntries, min(conntable.Limit(c.Connections).Capacity()/2, manyPorts), c.Connections/8)
		case slices.Contains(perBackend(), name):
			m.MaxEntries = c.backends
		case slices.Contains(perService(), name):
			m.MaxEntries = min(c.backends/backendsPerService, maxServices)
		case m.Type == ebpf.LRUHash:
			m.MaxEntries += uint32(cachedPerCPU * runtime.NumCPU())
		}
	}
	return conntable.Limit(c.Connections).Apply(spec, entriesPerConnection)
}

// pinned returns the paths at which earlier processes have left a map, in any layout.
func (c Config) pinned(name string) []string {
	dirs, _ := formerDirs(c.PinDir) // load reports the error
	var paths []string
	for _, dir := range append(dirs, layoutDir(c.PinDir)) {
		paths = append(paths, filepath.Join(dir, name))
	}
	return paths
}

// connectionLimit returns the configured limit, or a higher one if more connections are open.
func (c Config) connectionLimit() uint32 {
	return uint32(conntable.Limit(c.Connections).Holding(c.pinned(balanceMapFlows), entriesPerConnection, c.Logger))
}

// backendsBefore returns the size that the growing maps need for the state of an earlier process, or minBackends if there is none.
func (c Config) backendsBefore() uint32 {
	if m, err := ebpf.LoadPinnedMap(filepath.Join(layoutDir(c.PinDir), balanceMapBackends), nil); err == nil {
		defer m.Close()
		return m.MaxEntries()
	}
	size := uint32(minBackends)
	for _, path := range c.pinned(balanceMapServices) { // their IDs must fit before the maps can grow
		for n := conntable.Entries(path); n > size/backendsPerService; {
			size *= growth
		}
	}
	return size
}
