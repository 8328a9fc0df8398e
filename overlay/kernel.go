package overlay

import (
	"net/netip"
	"os"
	"time"

	"github.com/meshd/meshd/overlay/probe"
	"github.com/meshd/meshd/overlay/wireguard"
)

// kernel reads and changes the node. Tests replace it.
type kernel interface {
	// host reads what the objects depend on. Unless fresh, it may return remembered routes to peers.
	host(s State, fresh bool) (hostInfo, error)
	// ports reads the containers' interfaces only.
	ports() ([]port, error)
	// read reads all objects. It also updates host.closed, which comes from the same listing of rules.
	read(host *hostInfo) (objects, error)
	// do makes one change.
	do(op) error
	// addPort creates a container's interface, or keeps an existing one.
	addPort(a Attachment, mtu int) error
	// enterPort moves an interface that addPort has created into a container, and configures it
	// as the engine does, with default routes through gateways.
	enterPort(a Attachment, namespace *os.File, gateways []netip.Addr) error
	// removePort removes a container's interface. A missing interface is no error.
	removePort(id string) error
	// namespace opens the network namespace with the node's number nsid, or returns nil if no process is in it.
	namespace(nsid int) (*os.File, error)
	// putWireGuard creates or configures a WireGuard device, and returns the state of its peers.
	putWireGuard(d wireguard.Device, mtu int) (wgDevice, error)
	removeWireGuard(name string) error
	// drops counts dropped packets by reason.
	drops() (map[string]uint64, error)
	// sendProbes sends a probe to each peer. It uses the cached MAC addresses unless it is asked to read them again, and reports whether
	// one has changed.
	sendProbes(probes []probe.Direct, reread bool) (changed bool, err error)
	// probeAnswer returns the time of a peer's newest answer, by the monotonic clock, or zero.
	probeAnswer(peer netip.Addr) (time.Duration, error)
	close() error
}
