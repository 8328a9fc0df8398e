package dataplane

import (
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/overlay/multicast"
)

// Limits returns the limits that have taken effect. It follows the counters of the load balancer and the multicast relay, which outlive
// the daemon. It skips counters that it cannot read, and catches up at the next call.
func (k Kernel) Limits() []overlimit.Status {
	if dropped, sender, err := k.relay.OverLimit(); err == nil {
		k.limits.Follow(overlimit.Event{Limit: overlimit.Multicast, Value: multicast.Limit, Client: sender}, dropped)
	}
	b, ok := k.Balancer.edgeBalancer.(*ebpf.Balancer)
	if !ok {
		return k.limits.Read()
	}
	o, err := b.Overflows()
	if err == nil {
		k.limits.Follow(overlimit.Event{Limit: overlimit.Fragments}, o.Fragments)
		k.limits.Follow(overlimit.Event{Limit: overlimit.SourcePorts}, o.NoEntry)
		if o.Affinities > 0 {
			k.limits.Add(overlimit.Event{Limit: overlimit.Affinities, Value: o.Affinities, Service: o.AffinityService})
		}
	}
	if tables, err := k.ConnectionTables(); err == nil {
		k.limits.Follow(overlimit.Event{Limit: overlimit.UDPFlows}, tables["balancer"].Evicted+tables["policy"].Evicted)
		if o.Unhashed != "" {
			k.limits.Follow(overlimit.Event{Limit: overlimit.UDPSessions, Service: o.Unhashed}, tables["balancer"].Evicted)
		} else {
			k.limits.Unfollow(overlimit.UDPSessions)
		}
	}
	return k.limits.Read()
}
