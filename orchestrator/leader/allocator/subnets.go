package allocator

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
)

// subnetSet holds the subnets of one network. ipam.Pools chooses free ones for networks whose users name none.
type subnetSet struct {
	id      string
	name    string
	mesh    bool
	vni     uint32
	subnets []*ipam.Subnet
	// reserved holds the subnets that are reserved in the pools. Those that overlap with
	// another network are missing.
	reserved []netip.Prefix
}

// newSubnet returns a subnet in which the addresses in aux are reserved.
func newSubnet(c swarm.IPAMConfig, aux map[string]netip.Addr) (*ipam.Subnet, error) {
	conf := ipam.SubnetConfig{Prefix: c.Subnet, Gateway: c.Gateway, Range: c.Range}
	for _, a := range aux {
		if c.Subnet.Contains(a) {
			conf.Reserved = append(conf.Reserved, a)
		}
	}
	return ipam.NewSubnet(conf)
}

// allocate returns an address from the first subnet of the IP version that has a free one.
// ok is false if the network has no subnet of that version.
func (set *subnetSet) allocate(is6 bool) (p netip.Prefix, ok bool, err error) {
	exists := false
	for _, s := range set.subnets {
		if s.Prefix().Addr().Is6() != is6 {
			continue
		}
		exists = true
		if a, err := s.Allocate(); err == nil {
			return netip.PrefixFrom(a, s.Prefix().Bits()), true, nil
		}
	}
	if exists {
		err = set.full(is6)
	}
	return p, false, err
}

// full returns the error for a network without a free address of an IP version.
func (set *subnetSet) full(is6 bool) error {
	var names []string
	var taken, of uint64
	for _, s := range set.subnets {
		if s.Prefix().Addr().Is6() == is6 {
			t, o := s.Usage()
			names, taken, of = append(names, s.String()), taken+t, of+o
		}
	}
	todo := "remove tasks from it, or use a network with a larger subnet"
	if set.mesh {
		todo = "every task and every service with published ports needs one, so remove some, or create the swarm with a larger range (meshd --mesh-subnet)"
	}
	return fullError{set.id, fmt.Errorf("network %s (%s) has %w: %d of %d in use; %s",
		set.name, strings.Join(names, ", "), ipam.ErrExhausted, taken, of, todo)}
}

// fullError reports that the network with the given ID has no free address.
type fullError struct {
	network string
	error
}

// Unwrap returns the underlying error.
func (e fullError) Unwrap() error { return e.error }

// freeAddrs returns how many tasks a network still has addresses for. It returns the
// maximum for a removed network, so that no task keeps waiting for it.
func (al *allocations) freeAddrs(network string) uint64 {
	set := al.networks[network]
	if set == nil {
		return math.MaxUint64
	}
	free := map[bool]uint64{}
	for _, s := range set.subnets {
		taken, of := s.Usage()
		free[s.Prefix().Addr().Is6()] += of - taken
	}
	least := uint64(math.MaxUint64)
	for _, n := range free {
		least = min(least, n)
	}
	return least
}

// vniOption is the driver option with the VNI, as in Swarm.
const vniOption = "com.docker.network.driver.overlay.vxlanid_list"

// allocateNetwork returns the network with a VNI and subnets. last is the VNI that was
// allocated last, and avoid is the result of Loop.avoidedPrefixes.
func (al *allocations) allocateNetwork(n *store.Network, last *uint32, avoid [][]netip.Prefix) (*store.Network, error) {
	next := *n
	if next.VNI == 0 {
		vni, err := al.freeVNI(*last)
		if err != nil {
			return nil, err
		}
		next.VNI = vni
	}
	options, err := al.subnets(n, avoid)
	if err != nil {
		return nil, err
	}
	next.IPAMOptions = options
	next.DriverState = swarm.Driver{Name: store.DriverOverlay, Options: map[string]string{vniOption: strconv.FormatUint(uint64(next.VNI), 10)}}
	next.Ready, next.Error = true, ""
	freed := al.freed
	if err := al.addNetwork(&next); err != nil {
		al.dropNetwork(n.ID)
		al.freed = freed
		return nil, err
	}
	al.undo = append(al.undo, func() { al.dropNetwork(n.ID) })
	if n.VNI == 0 {
		*last = next.VNI
	}
	return &next, nil
}

// subnets returns the IPAM options of the network, with everything filled in that its spec
// leaves open.
func (al *allocations) subnets(n *store.Network, avoid [][]netip.Prefix) (*swarm.IPAMOptions, error) {
	out := swarm.IPAMOptions{Driver: swarm.Driver{Name: "default"}}
	given := n.Spec.IPAMOptions
	if given == nil {
		given = n.IPAMOptions
	}
	if given != nil {
		out.Configs = slices.Clone(given.Configs)
		if given.Driver.Name != "" {
			out.Driver = given.Driver
		}
	}
	for is6, enabled := range []bool{n.IPv4Enabled(), n.Spec.IPv6Enabled} {
		is6 := is6 == 1
		if !enabled || slices.ContainsFunc(out.Configs, func(c swarm.IPAMConfig) bool { return c.Subnet.Addr().Is6() == is6 }) {
			continue
		}
		s, err := al.freeSubnet(is6, avoid)
		if err != nil {
			return nil, err
		}
		al.pools.Release(s) // addNetwork reserves it together with those from the spec
		out.Configs = append(out.Configs, swarm.IPAMConfig{Subnet: s})
	}
	for i := range out.Configs {
		c := &out.Configs[i]
		s, err := newSubnet(*c, n.Aux)
		if err != nil {
			return nil, err
		}
		c.Subnet, c.Gateway = s.Prefix(), s.Gateway()
	}
	return &out, nil
}

// freeSubnet allocates a subnet with the first list in avoid that leaves room for one.
func (al *allocations) freeSubnet(is6 bool, avoid [][]netip.Prefix) (s netip.Prefix, err error) {
	if len(avoid) == 0 {
		return al.pools.Allocate(is6, nil)
	}
	for _, list := range avoid {
		if s, err = al.pools.Allocate(is6, list); err == nil {
			break
		}
	}
	return s, err
}
