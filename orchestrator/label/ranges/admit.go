package ranges

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Admit returns the ranges that a spec adds to a service, or an error if one conflicts with the cluster. old is nil for a new service.
// Ranges that it already has stay valid, even if a node has joined with an address in them.
func Admit(v *store.View, s *swarm.ServiceSpec, old *store.Service) (added []Range, err error) {
	if added, err = Of(v, s); len(added) == 0 {
		return nil, err
	}
	if old != nil {
		had, _ := Of(v, &old.Spec)
		added = slices.DeleteFunc(added, func(r Range) bool { return slices.Contains(had, r) })
	}
	for _, r := range added {
		if err := cmp.Or(r.checkNetworks(v), r.checkNodes(v), r.checkServices(v, old)); err != nil {
			return nil, err
		}
	}
	return added, nil
}

func (r Range) checkNetworks(v *store.View) error {
	if r.Second() {
		return nil
	}
	if g := v.Gateway(); g != nil && r.Prefix.Bits() >= g.Range.Bits() && g.Range.Overlaps(r.Prefix) {
		return fmt.Errorf("%s is within %s, the range of devices", r.Prefix, g.Range)
	}
	if n := r.Network; r.Prefix.Addr().Is6() && !n.Spec.IPv6Enabled || r.Prefix.Addr().Is4() && !n.IPv4Enabled() {
		return fmt.Errorf("network %s does not have the IP version of %s", n.Spec.Name, r.Prefix)
	}
	for _, n := range v.Networks() {
		if !n.NodeLocal() && (Range{n, r.Prefix}).Second() {
			return fmt.Errorf("%s belongs to network %s, and cannot be routed on network %s", r.Prefix, n.Spec.Name, r.Network.Spec.Name)
		}
	}
	return nil
}

// checkNodes keeps containers' connections to nodes away from routers. Containers get no route for a default range.
func (r Range) checkNodes(v *store.View) error {
	if r.Prefix.Bits() == 0 {
		return nil
	}
	for _, n := range v.Nodes() {
		if r.Prefix.Contains(n.DataAddr.Unmap().WithZone("")) {
			return fmt.Errorf("%s contains %s, the address of node %s", r.Prefix, n.DataAddr, n.Hostname())
		}
	}
	for _, a := range v.Addresses() {
		if r.Prefix.Contains(a.Addr) {
			return fmt.Errorf("%s contains the floating address %s", r.Prefix, a.Addr)
		}
	}
	return nil
}

// checkServices treats all encrypted networks as one, since WireGuard finds a node by the address alone.
func (r Range) checkServices(v *store.View, self *store.Service) error {
	for _, s := range v.Services() {
		if self != nil && s.ID == self.ID {
			continue
		}
		for _, spec := range s.PossibleSpecs() {
			others, _ := Of(v, spec)
			for _, o := range others {
				if r.conflicts(o) && (o.Network == r.Network || o.Network.Encrypted() && r.Network.Encrypted()) {
					return fmt.Errorf("%s overlaps %s of service %s on network %s", r.Prefix, o.Prefix, s.Spec.Name, o.Network.Spec.Name)
				}
			}
		}
	}
	return nil
}

// CheckEncrypting returns an error if a range on a network overlaps one on an encrypted network, so that it cannot be encrypted too.
func CheckEncrypting(v *store.View, n *store.Network) error {
	var own, others []Range
	for _, s := range v.Services() {
		for _, spec := range s.PossibleSpecs() {
			all, _ := Of(v, spec)
			for _, r := range all {
				if r.Network.ID == n.ID {
					own = append(own, r)
				} else if r.Network.Encrypted() {
					others = append(others, r)
				}
			}
		}
	}
	for _, r := range own {
		if i := slices.IndexFunc(others, r.conflicts); i >= 0 {
			return fmt.Errorf("the range %s overlaps %s on the encrypted network %s", r.Prefix, others[i].Prefix, others[i].Network.Spec.Name)
		}
	}
	return nil
}

// CheckSubnets returns an error if the subnets of a new network would hide a whole range.
func CheckSubnets(v *store.View, subnets *swarm.IPAMOptions) error {
	for _, c := range cmp.Or(subnets, &swarm.IPAMOptions{}).Configs {
		if g := v.Gateway(); g != nil && g.Range.Overlaps(c.Subnet) {
			return fmt.Errorf("the subnet overlaps %s, the range of devices", g.Range)
		}
	}
	for _, s := range v.Services() {
		for _, p := range Listed(s) {
			if covers(subnets, p) {
				return fmt.Errorf("the subnet contains %s, which service %s has in its label %s", p, s.Spec.Name, label.Ranges)
			}
		}
	}
	return nil
}
