package allocator

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
)

// reservation is an address on a network that has an owner.
type reservation struct {
	network string
	addr    netip.Addr
}

// setAddrs replaces the addresses of an owner.
func (al *allocations) setAddrs(owner string, want []reservation) error {
	var errs []error
	for _, c := range al.claims[owner] {
		if !slices.Contains(want, c) {
			al.release(c)
			al.freed = true
		}
	}
	var held []reservation
	for _, c := range want {
		if !slices.Contains(al.claims[owner], c) {
			if err := al.reserve(owner, c); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", owner, err))
				continue
			}
		}
		held = append(held, c)
	}
	if al.claims[owner] = held; held == nil {
		delete(al.claims, owner)
	}
	return errors.Join(errs...)
}

// restore gives an owner back the addresses that it had before a failed allocation. This
// does not count as a release.
func (al *allocations) restore(owner string, before []reservation) {
	freed := al.freed
	_ = al.setAddrs(owner, before) // cannot fail, because the owner still holds these addresses
	al.freed = freed
}

func (al *allocations) reserve(owner string, c reservation) error {
	// A removed network has no subnet, and nothing can conflict.
	if s := al.subnet(c); s != nil {
		if err := s.Reserve(c.addr); err != nil {
			return err
		}
	}
	al.owners[c] = owner
	return nil
}

func (al *allocations) release(c reservation) {
	delete(al.owners, c)
	if s := al.subnet(c); s != nil {
		s.Release(c.addr)
	}
}

func (al *allocations) subnet(c reservation) *ipam.Subnet {
	set := al.networks[c.network]
	if set == nil {
		return nil
	}
	for _, s := range set.subnets {
		if s.Prefix().Contains(c.addr) {
			return s
		}
	}
	return nil
}

// allocateAddr allocates a free address of an IP version to an owner. ok is false if the
// network has no subnet of that version.
func (al *allocations) allocateAddr(owner, networkID string, is6 bool) (p netip.Prefix, ok bool, err error) {
	set := al.networks[networkID]
	if set == nil {
		return p, false, fmt.Errorf("network %s has no subnet yet", networkID)
	}
	if p, ok, err = al.allocateAround(set, is6); ok {
		al.record(owner, reservation{networkID, p.Addr()})
	}
	return p, ok, err
}

// reserveAddr allocates a certain address to an owner.
func (al *allocations) reserveAddr(v clusterState, owner string, c reservation) (netip.Prefix, error) {
	s := al.subnet(c)
	if s == nil {
		return netip.Prefix{}, fmt.Errorf("network %s has no subnet of %s", c.network, c.addr)
	}
	p := netip.PrefixFrom(c.addr, s.Prefix().Bits())
	switch other := al.owners[c]; {
	case other == owner:
		return p, nil
	case other != "" && al.networks[c.network].mesh:
		// The node that requests the address gets this text. It may ask for every address, and must
		// not learn what runs on other networks.
		return p, fmt.Errorf("%s of network %s is in use by another task or container", c.addr, al.networks[c.network].name)
	case other != "":
		return p, fmt.Errorf("%s of network %s is in use by %s", c.addr, al.networks[c.network].name, nameOf(v, other))
	}
	if service := al.ranges.owner(s, c.addr); service != "" {
		return p, fmt.Errorf("%s of network %s is a second address of %s", c.addr, al.networks[c.network].name, nameOf(v, service))
	}
	if err := s.Reserve(c.addr); err != nil {
		return p, err
	}
	al.record(owner, c)
	return p, nil
}

// record adds an address to those of an owner, and can be undone.
func (al *allocations) record(owner string, c reservation) {
	before := al.claims[owner]
	al.undo = append(al.undo, func() {
		if al.owners[c] == owner { // otherwise restore has released it
			al.release(c)
		}
		if al.claims[owner] = before; len(before) == 0 {
			delete(al.claims, owner)
		}
	})
	al.claims[owner] = append(before, c)
	al.owners[c] = owner
}

// reservationsOfTask returns the addresses of a stored task.
func reservationsOfTask(t *store.Task) []reservation {
	var out []reservation
	for _, a := range t.NetworksAttachments {
		for _, p := range a.Addresses {
			out = append(out, reservation{a.Network.ID, p.Addr()})
		}
	}
	return out
}
