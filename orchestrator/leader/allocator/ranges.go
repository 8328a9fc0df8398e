package allocator

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
)

// listedRanges holds ranges.Listed by the ID of the service. Second addresses are not claims, because a service may be stored before
// its network has a subnet.
type listedRanges map[string][]netip.Prefix

func (al *allocations) setRanges(service string, list []netip.Prefix) {
	al.freed = al.freed || !slices.Equal(al.ranges[service], list)
	if al.ranges[service] = list; len(list) == 0 {
		delete(al.ranges, service)
	}
}

// owner returns the ID of the service that has a second address, or "".
func (l listedRanges) owner(s *ipam.Subnet, a netip.Addr) string {
	for service, list := range l {
		if slices.ContainsFunc(list, func(p netip.Prefix) bool { return p.Bits() > s.Prefix().Bits() && p.Contains(a) }) {
			return service
		}
	}
	return ""
}

// allocateAround is like subnetSet.allocate, but skips second addresses.
func (al *allocations) allocateAround(set *subnetSet, is6 bool) (netip.Prefix, bool, error) {
	var skipped []reservation
	for {
		p, ok, err := set.allocate(is6)
		if c := (reservation{set.id, p.Addr()}); ok && al.ranges.owner(al.subnet(c), c.addr) != "" {
			skipped = append(skipped, c)
			continue
		}
		for _, c := range skipped {
			al.release(c)
		}
		return p, ok, err
	}
}

// CheckSecondAddrs returns an error if a range inside a subnet has an address that is not free.
func CheckSecondAddrs(v *store.View, r ranges.Range) error {
	if !r.Second() || r.Network.IPAMOptions == nil {
		return nil
	}
	for a := r.Prefix.Addr(); r.Prefix.Contains(a); a = a.Next() {
		if err := checkUsable(r.Network, a); err != nil {
			return err
		}
		if owner := ownerOf(v, "", reservation{r.Network.ID, a}); owner != "" {
			return fmt.Errorf("%s of network %s is in use by %s", a, r.Network.Spec.Name, owner)
		}
	}
	return nil
}

// secondOwner returns the name of the service that has a second address, or "". spec replaces that of the service with the ID.
func secondOwner(v *store.View, id string, spec *swarm.ServiceSpec, a netip.Addr) string {
	specs := []*swarm.ServiceSpec{spec}
	for _, s := range v.Services() {
		if s.ID != id {
			specs = append(specs, s.PossibleSpecs()...)
		}
	}
	for _, s := range specs {
		all, _ := ranges.Of(v, s)
		if slices.ContainsFunc(all, func(r ranges.Range) bool { return r.Second() && r.Prefix.Contains(a) }) {
			return "service " + s.Name
		}
	}
	return ""
}
