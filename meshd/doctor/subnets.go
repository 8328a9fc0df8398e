package doctor

import (
	"net/netip"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/hostroute"
)

// Subnets reports the networks on a node whose subnets hide addresses that its machine uses, or probably do. Their containers cannot
// reach such addresses.
func Subnets(networks []protocol.Network, uses []machine.Use) (out []Finding) {
	for _, n := range networks {
		advice := "if its containers need machines at these addresses, create the network again with another --subnet"
		if n.Ingress {
			advice = "if containers need machines at these addresses, replace the ingress network; see docs/networks.md"
		}
		for _, s := range n.Subnets {
			if why := collision(s.Prefix, uses); why != "" {
				out = append(out, Fail("subnets", advice, "network %s (%s) %s", n.Name, s.Prefix, why))
			}
		}
	}
	if len(out) == 0 && len(networks) > 0 {
		out = append(out, Pass("subnets", "no network on this node is near the machine's addresses, resolvers or routes"))
	}
	return out
}

// collision describes the most certain collision of a subnet, or returns "" if none is likely.
func collision(subnet netip.Prefix, uses []machine.Use) (why string) {
	for _, u := range uses {
		network := netip.PrefixFrom(u.Prefix.Addr(), ipam.NetworkBits).Masked()
		switch {
		case !hostroute.Wide(u.Prefix) && u.Prefix.Overlaps(subnet):
			return "overlaps " + u.What
		case why == "" && u.Host && network.Addr().IsPrivate() && !hostroute.Wide(network) && network.Overlaps(subnet):
			why = "is in " + network.String() + ", which is probably the network of " + u.What
		}
	}
	return why
}
