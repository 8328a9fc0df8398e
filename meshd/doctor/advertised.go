package doctor

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/meshd/report"
)

// Advertised reports the addresses that a node advertises although its machine does not have them. Only its connections with other nodes
// tell NAT from a mistake. A worker that examines itself gets no tunnel packets, but answers to its gossip also go to that address.
func Advertised(foreign []netip.Addr, ways []Connection) (out []Finding) {
	const advice = "unless NAT forwards it to this machine, correct it here: meshctl swarm reconnect --advertise-addr ADDRESS"
	for _, a := range foreign {
		f := Fail("address", advice, "this node advertises %s, which is not an address of this machine, and no packet of another node arrives", a)
		switch {
		case slices.ContainsFunc(ways, func(w Connection) bool { return w.Arrived.Source.IsValid() || w.GossipUDP == "" }):
			f = Pass("address",
				"this node advertises %s, which is not an address of this machine; packets of other nodes arrive, as they do behind NAT", a)
		case len(ways) == 0:
			f.Level, f.Says = Skipped, "this node advertises "+a.String()+
				", which is not an address of this machine, and there is no other node to test it"
		}
		out = append(out, f)
	}
	return out
}

// AddressLost reports that the machine no longer has an address of its node. instead may replace it, or is zero.
func AddressLost(instead netip.Addr) Finding {
	return Fail("address", "bring its interface back, or run here: "+report.Readdress(instead),
		"this machine no longer has the address of its node, so other nodes cannot reach its tasks")
}
