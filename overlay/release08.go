package overlay

// This file has what a peer of release 0.8 still needs. Release 0.10 deletes it, and for_tunnel in datapath/bpf/cipher.h.

import (
	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
)

// needsInside6 reports whether a peer may send the tunnel to this node's IPv6 address inside WireGuard. Release 0.8 does so on an encrypted
// mesh network, while its pair with this node is switching to encryption.
func needsInside6(s State, host hostInfo) bool {
	return s.mesh().encrypted() && HasIPv6() && innerMTU(s, host, Network{Transport: TransportWireGuard}) >= minMTU6
}

// wantInside6 adds the objects that accept such a tunnel from a peer. The route lets it pass a firewall that checks the reverse path.
func wantInside6(w object.Set, s State, p Peer, ifindex int) {
	w[object.Inside{Addr: datapath.AddrOf(insideAddr6(p.ID))}] = datapath.AddrOf(p.Addr)
	w[object.InsideRoute{To: insideAddr6(p.ID)}] = link.Route{Ifindex: ifindex, Source: insideAddr6(s.ID)}
}
