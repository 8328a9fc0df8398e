package ebpf

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/ipvs"
)

// Counts are counters of connections that this node balances. Connections of a task to itself are not counted.
type Counts struct {
	Connections uint64
	// Packets and Bytes are sent by clients, AnswerPackets and AnswerBytes by backends. They count IP packets
	// with their headers, as the container sent or received them.
	Packets, Bytes, AnswerPackets, AnswerBytes uint64
	// Refusals are connections or datagrams that the backend refused. Timeouts are connections whose first
	// packet was repeated. Resets are connections that the backend reset before either side closed them.
	Refusals, Timeouts, Resets uint64
}

// ServiceStats are the counters of a service on this node. They include those of removed backends.
type ServiceStats struct {
	Key  ipvs.Key
	Name string
	Counts
	// Refused counts connections and packets that got no backend, by reason.
	Refused  map[string]uint64
	Backends []BackendStats
}

// BackendStats are the counters of a backend on this node.
type BackendStats struct {
	Addr netip.Addr
	// Port is the backend's, as in ipvs.Backend.
	Port uint16
	Counts
}

// Stats are all counters of the load balancer.
type Stats struct {
	Services []ServiceStats
	// Drops counts refused and dropped packets, by reason.
	Drops map[string]uint64
}

// Stats reads the counters.
func (b *Balancer) Stats() (Stats, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := Stats{Drops: map[string]uint64{}}
	cpus, err := ebpf.PossibleCPU()
	if err != nil {
		return out, fmt.Errorf("load balancer counters: %w", err)
	}
	at := map[uint32]int{}
	for k, v := range all[serviceKey, service](b.objects.Services, &err) {
		at[v.ID] = len(out.Services)
		out.Services = append(out.Services, ServiceStats{Key: k.key(), Name: b.names[k.key()], Refused: map[string]uint64{}})
	}
	sums := map[backendKey]counters{}
	for k, v := range allOn[backendKey, counters](b.objects.Counters, cpus, &err) {
		sum := sums[k]
		sum.add(v)
		sums[k] = sum
	}
	for k, sum := range sums {
		if i, ok := at[k.Service]; ok {
			out.Services[i].count(k, Counts(sum))
		}
	}
	reasons := dropReasons()
	for k, n := range allOn[refusalKey, uint64](b.objects.Refusals, cpus, &err) {
		if i, ok := at[k.Service]; ok && int(k.Reason) < len(reasons) {
			out.Services[i].Refused[reasons[k.Reason]] += n
		}
	}
	if err != nil {
		return out, fmt.Errorf("load balancer counters: %w", err)
	}
	for i, s := range out.Services {
		slices.SortFunc(s.Backends, func(a, b BackendStats) int {
			return netip.AddrPortFrom(a.Addr, a.Port).Compare(netip.AddrPortFrom(b.Addr, b.Port))
		})
		out.Services[i] = s
	}
	return out, b.readDrops(out.Drops)
}

func (b *Balancer) readDrops(into map[string]uint64) error {
	for i, reason := range dropReasons() {
		var perCPU []uint64
		if err := b.objects.Drops.Lookup(uint32(i), &perCPU); err != nil {
			return fmt.Errorf("load balancer drops: %w", err)
		}
		for _, n := range perCPU {
			into[reason] += n
		}
	}
	return nil
}

// count adds an entry of the map counters. An entry without an address is the sum of removed backends.
func (s *ServiceStats) count(k backendKey, n Counts) {
	total := counters(s.Counts)
	total.add(counters(n))
	s.Counts = Counts(total)
	if k.Addr != (addr{}) {
		s.Backends = append(s.Backends, BackendStats{k.Addr.netip(), k.Port.number(), n})
	}
}

// Fill is the number of entries of a map, and their maximum.
type Fill struct{ Entries, Capacity int }

// Fill returns how full the maps are whose size depends on the swarm, by name.
func (b *Balancer) Fill() (map[string]Fill, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held == nil {
		if err := b.rereadLocked(); err != nil {
			return nil, fmt.Errorf("read load balancer maps: %w", err)
		}
	}
	entries := map[*ebpf.Map]int{
		b.objects.Services: len(b.held.held), b.objects.NodeAddrs: len(b.held.state.NodeAddrs), b.objects.Slots: 0, b.objects.Backends: 0, b.objects.Clients: 0,
	}
	for _, e := range b.held.held {
		entries[b.objects.Slots] += int(e.id.Count)
		entries[b.objects.Backends] += len(e.Backends)
	}
	for _, c := range b.held.state.Clients {
		entries[b.objects.Clients] += len(c.Addrs)
	}
	out := map[string]Fill{}
	for m, n := range entries {
		info, err := m.Info()
		if err != nil {
			return nil, fmt.Errorf("read load balancer maps: %w", err)
		}
		out[info.Name] = Fill{Entries: n, Capacity: capacity(info.Name, int(m.MaxEntries()))}
	}
	return out, nil
}

// ConnectionTable says how full the table of connections is.
type ConnectionTable struct {
	// Connections does not count closed ones.
	Connections, Limit int
	// Refused counts the attempts for which there was no room. RefusedAt is the time of the last one, or zero.
	Refused   uint64
	RefusedAt time.Time
	// NoMemoryAt is the last time that the kernel had no memory for a new connection, or zero.
	NoMemoryAt time.Time
	// Evicted counts the UDP flows that had to leave before they had expired.
	Evicted uint64
}

// Table returns how full the table of connections is.
func (b *Balancer) Table() (ConnectionTable, error) {
	s, err := b.connections().Status()
	return ConnectionTable(s), err
}
