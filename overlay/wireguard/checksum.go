package wireguard

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"
)

// checksummed corrects the UDP checksums that wireguard-go computes for the kernel. It writes a result of zero as it is, but zero means
// "no checksum", so receivers would drop one in 65,535 IPv6 datagrams (RFC 8200 8.1).
type checksummed struct{ tun.Device }

// Read implements tun.Device.
func (d checksummed) Read(buffers [][]byte, sizes []int, offset int) (int, error) {
	n, err := d.Device.Read(buffers, sizes, offset)
	for i := range n {
		correctZero(buffers[i][offset:][:sizes[i]])
	}
	return n, err
}

// correctZero leaves alone a datagram whose sender has omitted the checksum, as tunnels may (RFC 6935).
func correctZero(packet []byte) {
	const nextHeader, addresses, udp, checksum = 6, 8, 40, 46 // offsets
	if len(packet) < checksum+2 || packet[0]>>4 != 6 || packet[nextHeader] != unix.IPPROTO_UDP || binary.BigEndian.Uint16(packet[checksum:]) != 0 {
		return
	}
	sum := uint64(len(packet) - udp + unix.IPPROTO_UDP)
	for i, b := range packet[addresses:] {
		sum += uint64(b) << (8 * (1 - i%2))
	}
	if sum%0xffff == 0 {
		binary.BigEndian.PutUint16(packet[checksum:], 0xffff)
	}
}
