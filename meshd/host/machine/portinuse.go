package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/wellknown"
)

// PortInUseError says what has a port that meshd needs. It is an errdefs.ErrUnavailable.
type PortInUseError struct {
	network string
	port    uint16
	holder  string
	// otherwise is the alternative to ending the holder.
	otherwise string
}

// Fact returns the error without advice.
func (e *PortInUseError) Fact() string {
	return fmt.Sprintf("port %d/%s is in use on this machine by %s", e.port, e.network, e.holder)
}

// Advice returns what the user can do.
func (e *PortInUseError) Advice() string { return "stop that program, or " + e.otherwise }

// Error contains the text of the system's error, which scripts for Docker match.
func (e *PortInUseError) Error() string {
	return "bind: address already in use: " + e.Fact() + ": " + e.Advice()
}

// Unwrap returns the class of the error.
func (e *PortInUseError) Unwrap() error { return errdefs.ErrUnavailable }

// ExplainPortInUse returns a PortInUseError if err is about a port in use. otherwise is the alternative to ending its holder. It returns
// any other error unchanged.
func ExplainPortInUse(err error, otherwise string) error {
	var op *net.OpError
	if !errors.Is(err, unix.EADDRINUSE) || !errors.As(err, &op) || op.Addr == nil {
		return err
	}
	at, perr := netip.ParseAddrPort(op.Addr.String())
	if perr != nil {
		return err
	}
	return &PortInUseError{op.Net, at.Port(), cmp.Or(HolderOf(op.Net, at.Port()), "another program"), otherwise}
}

// DataPathInUse returns a PortInUseError if anything but meshd has the UDP port of VXLAN.
func DataPathInUse(port uint16) error {
	return udpInUse(port, "create the swarm with another --data-path-port")
}

// WireGuardInUse returns a PortInUseError if anything but meshd has one of the two UDP ports of WireGuard. Each node tells its peers its
// own ports, so they may differ from those of the swarm.
func WireGuardInUse(first uint16) error {
	const otherwise = "start meshd on this node with another --wireguard-port"
	return cmp.Or(udpInUse(first, otherwise), udpInUse(first+1, otherwise))
}

// FreeWireGuardPort returns the first of two UDP ports that no other program has, and that are not reserved: first, or else ten more,
// and so on, except for the port of devices. It returns first if it finds none.
func FreeWireGuardPort(first uint16, reserved map[uint16]bool) uint16 {
	const step, attempts = 10, 20
	for port := int(first); port < min(int(first)+step*attempts, math.MaxUint16); port += step {
		if p := uint16(port); (p == first || p != wellknown.VPNPort) && !reserved[p] && !reserved[p+1] && WireGuardInUse(p) == nil {
			return p
		}
	}
	return first
}

func udpInUse(port uint16, otherwise string) error {
	if holder := HolderOf("udp", port); holder != "" {
		return &PortInUseError{"udp", port, holder, otherwise}
	}
	return nil
}

// HolderOf returns the device or the process that listens on a port. It returns "" if there is none, or it is a device of meshd.
func HolderOf(network string, port uint16) string {
	protocol := ipvs.TCP
	if network == "udp" {
		protocol = ipvs.UDP
	}
	sockets, _ := observe.Sockets() // after an error, no holder is known
	i := slices.IndexFunc(sockets, func(s observe.Socket) bool { return s.Protocol == protocol && s.Addr.Port() == port })
	if i < 0 {
		return ""
	}
	if protocol == ipvs.UDP {
		switch device, own := overlay.DeviceOnPort(port); {
		case own:
			return ""
		case device != "":
			return "the device " + device
		}
	}
	return observe.ProcessOf(sockets[i])
}

// WatchTunnels notes the UDP ports of meshd's devices. The result waits for some seconds until they are free. The kernel closes such a
// socket a moment after its device is gone, and meanwhile it looks like that of another program.
func WatchTunnels(ports ...uint16) (awaitClosed func(context.Context)) {
	ports = slices.DeleteFunc(ports, func(port uint16) bool { _, own := overlay.DeviceOnPort(port); return !own })
	noted := func(s observe.Socket) bool { return s.Protocol == ipvs.UDP && slices.Contains(ports, s.Addr.Port()) }
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // the devices stay while a container that is no task uses them
		defer cancel()
		for len(ports) > 0 {
			if sockets, _ := observe.Sockets(); !slices.ContainsFunc(sockets, noted) || !tick.Sleep(ctx, 20*time.Millisecond) {
				return
			}
		}
	}
}
