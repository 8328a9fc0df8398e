package dataplane

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

// txChecksumOff disables checksum offload in a namespace, as ethtool -K tx off does. Otherwise, receivers would not check the checksums that meshd changes.
func txChecksumOff(ns, dev string) error {
	if g := guestOf(ns); g != nil {
		_, err := g.Output("ip", "netns", "exec", ns, "ethtool", "-K", dev, "tx", "off")
		return err
	}
	return in(ns, func() error {
		_, err := ethtool(dev, unix.ETHTOOL_STXCSUM, 0)
		return err
	})
}

// vlanTagsBy makes either the network card or the kernel write VLAN tags, as ethtool -K txvlan does.
func vlanTagsBy(ns, dev string, card bool) error {
	const writes = 1 << 7 // ETH_FLAG_TXVLAN
	return in(ns, func() error {
		flags, err := ethtool(dev, unix.ETHTOOL_GFLAGS, 0)
		if err != nil {
			return err
		}
		flags &^= writes
		if card {
			flags |= writes
		}
		_, err = ethtool(dev, unix.ETHTOOL_SFLAGS, flags)
		return err
	})
}

// ethtool sends an ethtool command to a device in the current thread's namespace.
func ethtool(dev string, command, data uint32) (uint32, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	value := struct{ cmd, data uint32 }{command, data}
	var request struct {
		name [unix.IFNAMSIZ]byte
		data unsafe.Pointer
		_    [16]byte
	}
	copy(request.name[:unix.IFNAMSIZ-1], dev)
	request.data = unsafe.Pointer(&value)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request)))
	if errno != 0 {
		return 0, fmt.Errorf("ethtool %#x of %s: %w", command, dev, errno)
	}
	return value.data, nil
}

// offloadsOff disables checksum offload on all devices that send packets.
func (l *lab) offloadsOff() {
	l.t.Helper()
	for _, c := range l.tasks {
		l.check(txChecksumOff(c.ns, "eth0"))
		l.check(txChecksumOff(c.ns, "eth1"))
	}
	l.check(txChecksumOff(l.client, "eth0"))
	for _, n := range l.nodes {
		if n.guest == nil { // otherwise the card decides
			l.check(txChecksumOff(n.ns, "eth0"))
		}
	}
}

// cables makes the links of the lab behave like cables between network cards. Packets arrive one by one with their checksums, which the
// receiver verifies. The nodes merge them (GRO).
func (l *lab) cables() {
	l.t.Helper()
	need.Programs(l.t, "ethtool")
	for _, port := range l.ports() {
		l.check(txChecksumOff(l.hub, port))
	}
	for _, n := range l.nodes {
		l.sh("ip", "netns", "exec", n.ns, "ethtool", "-K", "eth0", "gro", "on")
		// A card gathers packets before it interrupts. Without this, a veth pair has too few at a time to merge them.
		l.sh("ip", "netns", "exec", n.ns, "sh", "-c", "echo 50000 >/sys/class/net/eth0/gro_flush_timeout")
	}
}
