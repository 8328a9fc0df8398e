package overlay_test

import (
	"fmt"
	"log"
	"net/netip"

	"github.com/meshd/meshd/overlay"
)

// The node 192.0.2.1 shares a network with a peer, and each has one container on it. It needs root. A daemon would also call
// [Overlay.Run], which repairs what other programs change.
func Example() {
	driver, _, err := overlay.Choose(overlay.DriverAuto)
	if err != nil {
		log.Fatal(err)
	}
	node, err := overlay.New(overlay.Config{RunDir: "/run/example", Driver: driver})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close() // the kernel goes on forwarding

	const vni = 4097
	peer := netip.MustParseAddr("192.0.2.20")
	own, remote := netip.MustParsePrefix("10.0.1.2/24"), netip.MustParseAddr("10.0.1.3")
	err = node.Set(overlay.State{
		ID:        "node1",
		Local:     netip.MustParseAddr("192.0.2.1"),
		Peers:     []overlay.Peer{{ID: "node2", Addr: peer, Protection: overlay.ProtectionTrusted}},
		Networks:  []overlay.Network{{ID: "front", VNI: vni, Subnets: []netip.Prefix{own.Masked()}}},
		Endpoints: []overlay.Endpoint{{VNI: vni, Addr: remote, Node: peer}},
	})
	if err != nil {
		log.Fatal(err)
	}
	// Attach returns the name of an interface, which a container runtime moves into the container.
	_, err = node.Attach(overlay.Attachment{
		ID: "3f2a9c1b7d4e", NetworkID: "front", VNI: vni, Addrs: []netip.Prefix{own}, MAC: "02:42:0a:00:01:02",
	})
	if err != nil {
		log.Fatal(err)
	}

	path, err := node.Paths() // reads the kernel
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(own.Addr(), "is on interface", path(vni, own.Addr()).Attachment.ID)
	fmt.Println(remote, "is on node", path(vni, remote).Node)
	fmt.Println("from another network it is", path(vni+1, remote).Place)
	// Output:
	// 10.0.1.2 is on interface 3f2a9c1b7d4e
	// 10.0.1.3 is on node 192.0.2.20
	// from another network it is nowhere
}
