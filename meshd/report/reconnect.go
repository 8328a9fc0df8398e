package report

import (
	"net/netip"
)

// ReconnectRequest tells a node where its cluster is. All fields may be empty.
type ReconnectRequest struct {
	// Nodes are the IP addresses of nodes, each with an optional port.
	Nodes []string
	// AdvertiseAddr and DataPathAddr replace the node's own addresses.
	AdvertiseAddr, DataPathAddr string
}

// Readdress returns the command for a node that has lost an address. advertise replaces the advertised one, or is zero if none is known.
func Readdress(advertise netip.Addr) string {
	if !advertise.IsValid() {
		return "meshctl swarm reconnect --advertise-addr ADDRESS --data-path-addr ADDRESS"
	}
	return "meshctl swarm reconnect --advertise-addr " + advertise.WithZone("").String()
}
