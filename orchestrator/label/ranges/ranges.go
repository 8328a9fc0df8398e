// Package ranges parses and checks the label mesh.ranges, which gives a service's tasks additional address ranges. If a
// range is inside a subnet of its network, the tasks can use it for secondary addresses. Any other range is routed
// through the tasks.
//
// # Limits
//
//   - A range excludes the cluster's subnets, so a task that routes between two networks or ranges must masquerade.
//   - Clients behind a router cannot use the virtual IP of the router's own service.
//   - A secondary IPv6 address needs "preferred_lft 0", or all replicas may choose it as their source.
//   - Before Engine 28, a container can get its routes just after its start. Under gVisor or Kata, it must add them itself.
package ranges

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// item is an entry of the label. The network may be empty.
type item struct {
	network string
	prefix  netip.Prefix
}

func parse(labels map[string]string) ([]item, error) {
	value, ok := labels[label.Ranges]
	if !ok {
		return nil, nil
	}
	if n := strings.Count(value, ",") + 1; n > limits.Ranges {
		return nil, fmt.Errorf("there are %d ranges, at most %d are allowed", n, limits.Ranges)
	}
	var out []item
	for entry := range strings.SplitSeq(value, ",") {
		name, text, named := strings.Cut(strings.TrimSpace(entry), "=")
		if !named {
			name, text = "", name
		}
		p, _ := netip.ParsePrefix(text)
		if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
			p = netip.PrefixFrom(a, a.BitLen())
		}
		switch {
		case !p.IsValid() || named && name == "":
			return nil, fmt.Errorf("%q must be an address or a range such as 10.8.0.0/24, optionally after NETWORK=", entry)
		case p != p.Masked():
			return nil, fmt.Errorf("%s is ambiguous: write %s for the address, or %s for the range", p, p.Addr(), p.Masked())
		case p.Bits() > 0 && special(p):
			return nil, fmt.Errorf("%s has loopback, link-local, multicast or reserved addresses", p)
		}
		out = append(out, item{name, p})
	}
	return out, nil
}

// special reports whether a range has addresses that routers do not forward.
func special(p netip.Prefix) bool {
	return slices.ContainsFunc([]string{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/64", "fe80::/10", "ff00::/8"},
		func(s string) bool { return p.Overlaps(netip.MustParsePrefix(s)) })
}

// Listed returns the ranges that a service has or may return to, on any network. It leaves out default routes.
func Listed(s *store.Service) (out []netip.Prefix) {
	for _, spec := range s.PossibleSpecs() {
		items, _ := parse(spec.Labels) // an invalid label has no effect
		for _, it := range items {
			if it.prefix.Bits() > 0 {
				out = append(out, it.prefix)
			}
		}
	}
	return out
}

// Range is a range on one network.
type Range struct {
	Network *store.Network
	Prefix  netip.Prefix
}

// Of returns the ranges of a service.
func Of(v *store.View, s *swarm.ServiceSpec) ([]Range, error) {
	items, err := parse(s.Labels)
	if err != nil {
		return nil, err
	}
	var out []Range
	seconds := 0
	for _, it := range items {
		n, err := it.networkOf(v, s)
		if err != nil {
			return nil, err
		}
		r := Range{n, it.prefix}
		if i := slices.IndexFunc(out, func(o Range) bool { return o.Network == n && r.conflicts(o) }); i >= 0 {
			return nil, fmt.Errorf("%s overlaps %s", r.Prefix, out[i].Prefix)
		}
		if r.Second() {
			seconds += 1 << min(r.Prefix.Addr().BitLen()-r.Prefix.Bits(), 30)
		}
		if seconds > limits.SecondAddrs {
			return nil, fmt.Errorf("%s is inside network %s, and a service can have at most %d such addresses", r.Prefix, n.Spec.Name, limits.SecondAddrs)
		}
		out = append(out, r)
	}
	return out, nil
}

// On returns the ranges of a service on a network, or none if its label is invalid.
func On(v *store.View, s *swarm.ServiceSpec, networkID string) (out []netip.Prefix) {
	all, _ := Of(v, s)
	for _, r := range all {
		if r.Network.ID == networkID {
			out = append(out, r.Prefix)
		}
	}
	return out
}

// networkOf never chooses among several networks, so that none is opened by accident.
func (it item) networkOf(v *store.View, s *swarm.ServiceSpec) (*store.Network, error) {
	var possible []*store.Network
	for _, a := range s.TaskTemplate.Networks {
		n := v.Network(a.Target)
		if n == nil || n.NodeLocal() || !it.allows(n, s.Labels[store.StackLabel]) {
			continue
		}
		if (Range{n, it.prefix}).Second() {
			return n, nil
		}
		possible = append(possible, n)
	}
	switch {
	case len(possible) == 0 && it.network != "":
		return nil, fmt.Errorf("the service is not on an overlay network %q", it.network)
	case len(possible) == 0:
		return nil, fmt.Errorf("%s needs an overlay network, and the service has none", it.prefix)
	case len(possible) > 1:
		return nil, fmt.Errorf("the service has several networks: name the one for each range, as in %s=%s", possible[0].Spec.Name, it.prefix)
	}
	return possible[0], nil
}

func (it item) allows(n *store.Network, stack string) bool {
	return it.network == "" || it.network == n.ID || it.network == n.Spec.Name || stack+"_"+it.network == n.Spec.Name
}

// Second reports whether the range is inside a subnet of its network.
func (r Range) Second() bool {
	return covers(r.Network.IPAMOptions, r.Prefix) || covers(r.Network.Spec.IPAMOptions, r.Prefix)
}

// covers reports whether one of the subnets contains the whole range.
func covers(subnets *swarm.IPAMOptions, p netip.Prefix) bool {
	return subnets != nil && slices.ContainsFunc(subnets.Configs, func(c swarm.IPAMConfig) bool {
		return c.Subnet.Bits() <= p.Bits() && c.Subnet.Contains(p.Addr())
	})
}

// conflicts reports whether two ranges have a common address. A routed range does not include the subnets within it.
func (r Range) conflicts(o Range) bool {
	return r.Prefix.Overlaps(o.Prefix) && r.Second() == o.Second()
}
