package bridge

import (
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/wellknown"
)

// kindRelayed drops multicast and broadcast of which the relay has a copy, so it does not count them.
const kindRelayed = "relayed"

// groupRules returns the rules that drop the multicast and broadcast of containers. Their frames have an ordinary destination if they
// are broadcast, so only the address tells.
func (e Edge) groupRules() []edgeRule {
	var out []edgeRule
	add := func(kind, arg string, to netip.Prefix, rest ...[]expr.Any) {
		out = append(out, edgeRule{edgeArrive, kind, arg, slices.Concat(rule.From(rule.HostDevices), rule.Inside(to, rule.Destination), slices.Concat(rest...))})
	}
	for _, s := range rule.Prefixes(e.Multicast) {
		for _, to := range append(wellknown.Groups(), broadcastOf(s)) {
			if to.Addr().BitLen() == s.Addr().BitLen() {
				add(kindRelayed, s.String(), to, rule.Within(s, rule.Source), rule.Discard())
			}
		}
	}
	for _, to := range wellknown.Groups() {
		add("multicast", to.String(), to, rule.Drop())
	}
	return out
}

// broadcastOf returns the broadcast address of a subnet as a prefix. It is invalid if there is none.
func broadcastOf(s netip.Prefix) netip.Prefix { return netip.PrefixFrom(wellknown.Broadcast(s), 32) }
