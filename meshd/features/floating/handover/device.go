package handover

import (
	"errors"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft"
)

const (
	// deviceName is the TUN device of the tunnel. It has no offloads, so the kernel segments packets and completes their checksums.
	deviceName = "mesh-carry"
	// deviceMTU lets jumbo frames pass.
	deviceMTU = 16000
)

// tunnelHop returns a next hop for packets of an address into the device with an index. Any neighbour will do.
func tunnelHop(a netip.Addr, index int) nft.NextHop {
	if a.Is6() {
		return nft.NextHop{Addr: netip.MustParseAddr("fe80::6d"), Device: index}
	}
	return nft.NextHop{Addr: netip.MustParseAddr("169.254.109.109"), Device: index}
}

// openDevice creates the device, which lasts until the file is closed.
func openDevice() (_ *os.File, index int, err error) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, 0, err
	}
	defer unix.Close(socket)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	request, _ := unix.NewIfreq(deviceName) // the name is short enough
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err == nil {
		request.SetUint32(deviceMTU)
		err = unix.IoctlIfreq(socket, unix.SIOCSIFMTU, request)
		request.SetUint16(unix.IFF_UP | unix.IFF_NOARP)
		err = errors.Join(err, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request), unix.IoctlIfreq(socket, unix.SIOCGIFINDEX, request))
	}
	if err != nil {
		return nil, 0, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), deviceName), int(request.Uint32()), nil
}

// rawSockets sends whole IP packets. It opens a socket for each IP version and direction when that is needed.
type rawSockets map[rawKind]int

type rawKind struct{ family, priority int }

// send sends a packet with nft.HandoverRequest or nft.HandoverResponse. An error loses it, as on any link.
func (s rawSockets) send(packet []byte, to netip.Addr, priority int) {
	kind, target := rawKind{unix.AF_INET6, priority}, unix.Sockaddr(&unix.SockaddrInet6{Addr: to.As16()})
	if to.Is4() {
		kind.family, target = unix.AF_INET, &unix.SockaddrInet4{Addr: to.As4()}
	}
	fd, open := s[kind]
	if !open {
		var err error
		if fd, err = unix.Socket(kind.family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW); err != nil {
			return
		}
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, priority) != nil {
			unix.Close(fd)
			return
		}
		s[kind] = fd
	}
	_ = unix.Sendto(fd, packet, 0, target)
}

func (s rawSockets) close() {
	for _, fd := range s {
		unix.Close(fd)
	}
}
