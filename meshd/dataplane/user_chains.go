package dataplane

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/userchain"
)

// UserChains returns the chains DOCKER-USER that may deny packets.
func (d *Dataplane) UserChains(path Datapath) (chains report.UserChains, err error) {
	view := d.View()
	common := userchain.Chain{Forwarded: path.Driver == overlay.DriverBridge, Restricted: view.Settings.ClosedRanges()}
	for _, n := range view.Networks {
		if n.Ingress {
			for _, s := range n.Subnets {
				common.Tasks = append(common.Tasks, s.Prefix)
			}
		}
	}
	err = firewall.UserRules(func(called bool, rules string) {
		chain := common
		chain.Rules, chain.NamedBridges = userchain.RulesIn(rules), userchain.NamedBridgesIn(rules)
		chain.Called, chain.Local = called || chain.Forwarded, localPrefixes(chain.NamedBridges)
		chains = append(chains, chain)
	})
	slices.SortFunc(chains, func(a, b userchain.Chain) int { return slices.Compare(a.Rules, b.Rules) })
	return chains, err
}

// localPrefixes returns userchain.Chain.Local.
func localPrefixes(namedBridges []string) (all []netip.Prefix) {
	addrs, _ := overlay.LocalAddrs() // after an error, fewer rules count as differing
	for _, a := range addrs {
		all = append(all, netip.PrefixFrom(a, a.BitLen()))
	}
	routes, _ := overlay.HostRoutes()
	for _, r := range routes {
		if userchain.IsBridge(r.Device) || slices.Contains(namedBridges, r.Device) {
			all = append(all, r.Prefix)
		}
	}
	return all
}

// RulesGeneration returns a number that changes with the rules of nftables, or zero if it is unknown.
func RulesGeneration() uint32 {
	n, _ := firewall.Generation()
	return n
}
