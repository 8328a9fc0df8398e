package link

import (
	"errors"
	"fmt"
	"sync"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The names of our devices.
const (
	// VXLANName is the one tunnel device.
	VXLANName = "mesh-vx0"
	// GatewayName is the device that holds the gateway addresses.
	GatewayName = "mesh0"
	// WireGuardPrefix starts the names of the WireGuard devices.
	WireGuardPrefix = "mesh-wg"
	// HostPrefix starts the name of the node's end of a container's interface, and PeerPrefix that of the
	// other end until the engine renames it.
	HostPrefix = "mv"
	PeerPrefix = "mp"
)

// routeProtocol marks our routes (rtnetlink's rtm_protocol; 'm').
const routeProtocol = netlink.RouteProtocol(0x6d)

// Netlink is a connection to the kernel's rtnetlink interface, for one network namespace.
type Netlink struct {
	h *netlink.Handle
	// frames is a packet socket for sending only, or -1.
	frames int
	// follower is nil before FollowDevices.
	follower *follower

	mu sync.Mutex
	// members has the path of a process's namespace in /proc by the namespace's number, as of the last search.
	members map[int]string
}

// Open opens a connection for the calling thread's network namespace.
func Open() (*Netlink, error) {
	c, err := OpenWithoutFrames()
	if err != nil {
		return nil, err
	}
	c.frames, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil && !errors.Is(err, unix.EPERM) { // unprivileged users can still read routes
		c.h.Close()
		return nil, fmt.Errorf("packet socket: %w", err)
	}
	return c, nil
}

// OpenWithoutFrames is like Open, but SendFrame fails. It is for short uses: closing a packet socket waits for an RCU
// grace period, which is more than 10 ms.
func OpenWithoutFrames() (*Netlink, error) {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("netlink: %w", err)
	}
	return &Netlink{h: h, frames: -1}, nil
}

// Close closes the sockets.
func (c *Netlink) Close() {
	c.h.Close()
	if c.follower != nil {
		_ = unix.Close(c.follower.socket)
	}
	if c.frames >= 0 {
		_ = unix.Close(c.frames)
	}
}

// SendFrame sends a complete Ethernet frame on a device. Unless the socket's buffer is full, the system call bypasses the Go
// scheduler; see tick.Every.
func (c *Netlink) SendFrame(ifindex int, frame []byte) error {
	to := unix.RawSockaddrLinklayer{Family: unix.AF_PACKET, Ifindex: int32(ifindex)}
	_, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, uintptr(c.frames), uintptr(unsafe.Pointer(unsafe.SliceData(frame))), uintptr(len(frame)),
		unix.MSG_DONTWAIT, uintptr(unsafe.Pointer(&to)), unsafe.Sizeof(to))
	if errno == 0 {
		return nil
	}
	if err := unix.Sendto(c.frames, frame, 0, &unix.SockaddrLinklayer{Ifindex: ifindex}); err != nil {
		return fmt.Errorf("send a frame on device %d: %w", ifindex, err)
	}
	return nil
}

// dump repeats a listing that changed while it was read (NLM_F_DUMP_INTR).
func dump[T any](list func() ([]T, error)) ([]T, error) {
	const tries = 5
	var (
		all []T
		err error
	)
	for range tries {
		all, err = list()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

func missing(err error) bool {
	var notFound netlink.LinkNotFoundError
	return errors.As(err, &notFound) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ESRCH) ||
		errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EADDRNOTAVAIL)
}

// HostName returns the name of the node's end. Device names are limited to 15 characters.
func HostName(id string) string { return HostPrefix + head(id) }

// PeerName returns the name of the container's end before the engine renames it.
func PeerName(id string) string { return PeerPrefix + head(id) }

func head(id string) string { return id[:min(len(id), 12)] }
