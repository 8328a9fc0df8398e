package ipvs

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// Normalize returns the canonical form of a state: services and backends are sorted, IPv4 addresses
// are unmapped, and duplicates are removed. NodeAddrs keep their order, since the first one of each IP version
// has a meaning. Normalize returns an error if a service is invalid.
func Normalize(s State) (State, error) {
	out := State{MeshVNI: s.MeshVNI, TunnelLimit: s.TunnelLimit, Subnets: slices.Clone(s.Subnets)}
	slices.SortFunc(out.Subnets, netip.Prefix.Compare)
	for _, a := range s.NodeAddrs {
		if a = a.Unmap(); a.IsValid() && !slices.Contains(out.NodeAddrs, a) {
			out.NodeAddrs = append(out.NodeAddrs, a)
		}
	}
	if out.MeshAddr = s.MeshAddr.Unmap(); slices.ContainsFunc(out.NodeAddrs, netip.Addr.Is4) && !s.hasPortForwards() {
		out.MeshAddr = netip.Addr{} // not needed
	}
	if a := s.TunnelAddr.Unmap(); slices.Contains(out.NodeAddrs, a) {
		out.TunnelAddr = a
	}
	out.Targets = slices.Clone(s.Targets)
	for i := range out.Targets {
		out.Targets[i].Addr = out.Targets[i].Addr.Unmap()
	}
	out.Services = slices.Grow(out.Services, len(s.Services))
	seen := make(map[Key]string, len(s.Services))
	for _, svc := range s.Services {
		n, err := normalizeService(svc)
		if err != nil {
			return State{}, fmt.Errorf("service %q: %w", svc.Name, err)
		}
		if other, ok := seen[n.Key]; ok {
			return State{}, fmt.Errorf("services %q and %q have the same key %s", other, svc.Name, n.Key)
		}
		seen[n.Key] = svc.Name
		out.Services = append(out.Services, n)
	}
	slices.SortFunc(out.Services, func(a, b Service) int { return compareKeys(a.Key, b.Key) })
	var err error
	out.Clients, err = normalizeClients(s.Clients)
	return out, err
}

func normalizeClients(clients []Client) ([]Client, error) {
	var out []Client
	taken := make(map[ClientAddr]bool, 2*len(clients))
	for _, c := range clients {
		addrs := make([]ClientAddr, 0, len(c.Addrs))
		for _, a := range c.Addrs {
			addrs = append(addrs, ClientAddr{a.VNI, a.Addr.Unmap()})
		}
		slices.SortFunc(addrs, ClientAddr.Compare)
		addrs = slices.Compact(addrs)
		for _, a := range addrs {
			if !a.Addr.IsValid() || taken[a] {
				return nil, fmt.Errorf("container address %s on network %d is invalid, or belongs to two containers", a.Addr, a.VNI)
			}
			taken[a] = true
		}
		if len(addrs) > 0 {
			out = append(out, Client{addrs, c.ByPacket})
		}
	}
	slices.SortFunc(out, func(a, b Client) int { return a.Addrs[0].Compare(b.Addrs[0]) })
	return out, nil
}

func normalizeService(s Service) (Service, error) {
	s.VIP = s.VIP.Unmap()
	if s.Algorithm == "" {
		s.Algorithm = Random2
	}
	if s.Algorithm != Maglev {
		s.Table = DefaultTable
	}
	if s.Affinity == 0 {
		s.AffinityGroup = 0
	}
	if err := errors.Join(checkKey(s.Key), checkChoice(s)); err != nil {
		return s, err
	}
	backends := make([]Backend, 0, len(s.Backends))
	for _, b := range s.Backends {
		if !b.Addr.IsValid() {
			return s, fmt.Errorf("a backend of %s has no address", s.Key)
		}
		if b.Weight > MaxWeight {
			return s, fmt.Errorf("backend %s of %s has weight %d, more than %d", b.Addr, s.Key, b.Weight, MaxWeight)
		}
		b.Addr, b.Weight = b.Addr.Unmap(), max(b.Weight, 1)
		b.Draining = b.Draining || b.Away
		if b.Addr.Is4() != (s.VIP.Is4() || !s.VIP.IsValid()) {
			return s, fmt.Errorf("backend %s of %s is of another IP version", b.Addr, s.Key)
		}
		backends = append(backends, b)
	}
	// If a backend is listed both as serving and as draining, serving wins: it sorts first.
	slices.SortFunc(backends, compareBackends)
	s.Backends = slices.CompactFunc(backends, func(a, b Backend) bool { return a.Addr == b.Addr && a.Port == b.Port })
	return s, nil
}

func checkChoice(s Service) error {
	switch {
	case !slices.Contains(Algorithms(), s.Algorithm):
		return fmt.Errorf("unknown algorithm %q", s.Algorithm)
	case s.Table > MediumTable:
		return fmt.Errorf("unknown lookup table %d", s.Table)
	case s.Affinity < 0 || s.Affinity > MaxAffinity || s.Affinity%time.Second != 0:
		return fmt.Errorf("affinity of %v: must be whole seconds, at most %v", s.Affinity, MaxAffinity)
	}
	return checkEjection(s.Ejection)
}

func checkEjection(e Ejection) error {
	if e == (Ejection{}) {
		return nil
	}
	if e.After < 1 || e.After > MaxFailures {
		return fmt.Errorf("ejection after %d failures: must be 1 to %d", e.After, MaxFailures)
	}
	for _, d := range []time.Duration{e.Within, e.First, e.Longest} {
		if d < time.Second || d > MaxEjection || d%time.Second != 0 {
			return fmt.Errorf("ejection with a time of %v: must be whole seconds, 1s to %v", d, MaxEjection)
		}
	}
	if e.Longest < e.First {
		return fmt.Errorf("ejection for at most %v, which is less than %v, the first one", e.Longest, e.First)
	}
	return nil
}

func checkKey(k Key) error {
	switch {
	case k.VNI == 0 || k.VNI >= 1<<24:
		return fmt.Errorf("network identifier %d is not one of a VXLAN (RFC 7348)", k.VNI)
	case k.Published() && (k.Port == 0 || k.Protocol != TCP && k.Protocol != UDP):
		return fmt.Errorf("published port %d of protocol %d: neither TCP nor UDP, or no port", k.Port, k.Protocol)
	case !k.Published() && k.Protocol != AnyProtocol:
		return fmt.Errorf("VIP %s with a protocol: VIPs pass all of them", k.VIP)
	}
	return nil
}

func compareKeys(a, b Key) int {
	return cmp.Or(cmp.Compare(a.VNI, b.VNI), a.VIP.Compare(b.VIP), cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
}

func compareBackends(a, b Backend) int {
	draining := func(b Backend) int {
		if b.Draining {
			return 1
		}
		return 0
	}
	return cmp.Or(a.Addr.Compare(b.Addr), cmp.Compare(a.Port, b.Port), cmp.Compare(draining(a), draining(b)))
}
