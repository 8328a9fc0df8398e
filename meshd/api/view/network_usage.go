package view

import (
	"net/netip"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Usage returns how many addresses of a network are in use and how many are free. As with the
// engine's own networks, addresses that no host may have count as in use.
func Usage(v *store.View, n *store.Network) *network.Status {
	if n.IPAMOptions == nil {
		return nil
	}
	var subnets []*ipam.Subnet
	for _, c := range n.IPAMOptions.Configs {
		conf := ipam.SubnetConfig{Prefix: c.Subnet, Gateway: c.Gateway, Range: c.Range}
		for _, a := range n.Aux {
			if c.Subnet.Contains(a) {
				conf.Reserved = append(conf.Reserved, a)
			}
		}
		if s, err := ipam.NewSubnet(conf); err == nil {
			subnets = append(subnets, s)
		}
	}
	reserve := func(p netip.Prefix) {
		for _, s := range subnets {
			if s.Prefix().Contains(p.Addr()) {
				_ = s.Reserve(p.Addr()) // fails for an address that a task shares with the former task of its slot
			}
		}
	}
	for _, s := range v.Services() {
		for _, vip := range s.Endpoint.VirtualIPs {
			if vip.NetworkID == n.ID {
				reserve(vip.Addr)
			}
		}
	}
	for _, t := range v.TasksOnNetwork(n.ID) {
		for _, a := range t.NetworksAttachments {
			for _, p := range a.Addresses {
				if a.Network.ID == n.ID && !tasklife.Ended(t) {
					reserve(p)
				}
			}
		}
	}
	out := network.SubnetStatuses{}
	for _, s := range subnets {
		special := uint64(1) // the subnet-router anycast address
		if s.Prefix().Addr().Is4() {
			special = 2 // the network address and the broadcast address
		}
		used, total := s.Usage()
		out[s.Prefix()] = network.SubnetStatus{IPsInUse: uint64(s.Used()) + special, DynamicIPsAvailable: total - used}
	}
	return &network.Status{IPAM: network.IPAMStatus{Subnets: out}}
}
