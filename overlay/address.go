package overlay

import (
	"crypto/sha256"
	"fmt"
	"hash/fnv"
	"net"
	"net/netip"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/wellknown"
)

func is6(a netip.Addr) bool { return a.Is6() && !a.Is4In6() }

func parseMAC(s string) (datapath.MAC, error) {
	hw, err := net.ParseMAC(s)
	if err != nil {
		return datapath.MAC{}, err
	}
	if len(hw) != 6 {
		return datapath.MAC{}, fmt.Errorf("%s is not an Ethernet address", s)
	}
	return datapath.MAC(hw), nil
}

// MACFor derives a container's MAC address from the last four bytes of its IP address,
// as Docker's own drivers do for IPv4. Every node gets the same result without a table.
func MACFor(a netip.Addr) string {
	b := a.As16()
	return net.HardwareAddr{0x02, 0x42, b[12], b[13], b[14], b[15]}.String()
}

// routerMAC returns the source of frames to containers ("mesh" in ASCII, locally administered). It is also the answer to containers that
// resolve a MAC address, see link.Silence.
func routerMAC() datapath.MAC { return datapath.MAC{0x02, 0x6d, 0x65, 0x73, 0x68, 0x01} }

// nodeMAC returns the source address of a node's tunnelled frames (0x6e is "n").
func nodeMAC(node netip.Addr) datapath.MAC {
	b := shortID(node)
	mac := datapath.MAC{0x02, 0x6e, b[0], b[1], b[2], b[3]}
	if mac[2] == 0xd5 && mac[3] == 0 { // MESH_NOTE_RETURN of datapath/bpf/hook.h
		mac[2]--
	}
	return mac
}

// shortID shortens a node's address to four bytes. An IPv6 address is hashed, since many nodes may have the same last
// bytes (the ::1 of every link).
func shortID(node netip.Addr) [4]byte {
	if node = node.Unmap(); node.Is4() {
		return node.As4()
	}
	digest := fnv.New32a()
	digest.Write(node.AsSlice())
	return [4]byte(digest.Sum(nil))
}

// insideAddr returns a node's address for the tunnel and for gossip inside WireGuard.
func insideAddr(id string) netip.Addr { return wellknown.InsideAddr(id) }

// insideAddr6 returns a node's address for probes and multicast inside WireGuard. It contains 80 bits of a hash of the node's ID.
func insideAddr6(id string) netip.Addr {
	a, sum := object.InsidePrefix6().Addr().As16(), sha256.Sum256([]byte(id))
	copy(a[6:], sum[:])
	return netip.AddrFrom16(a)
}
