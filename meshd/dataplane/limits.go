package dataplane

import (
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/overlay/multicast"
)

// KernelLimits follows the counters of the load balancer and the multicast relay, which outlive the daemon.
type KernelLimits struct {
	balancer *Balancer
	policy   *Policy
	relay    *multicast.Client
	counter  overlimit.Counter
}

// Read returns the limits that have taken effect. It skips counters that it cannot read, and catches up at the next call.
func (l *KernelLimits) Read() []overlimit.Status {
	if dropped, sender, err := l.relay.OverLimit(); err == nil {
		l.counter.Follow(overlimit.Event{Limit: overlimit.Multicast, Value: multicast.Limit, Client: sender}, dropped)
	}
	b, ok := l.balancer.edgeBalancer.(*ebpf.Balancer)
	if !ok {
		return l.counter.Read()
	}
	o, err := b.Overflows()
	if err == nil {
		l.counter.Follow(overlimit.Event{Limit: overlimit.Fragments}, o.Fragments)
		l.counter.Follow(overlimit.Event{Limit: overlimit.SourcePorts}, o.NoEntry)
		if o.Affinities > 0 {
			l.counter.Add(overlimit.Event{Limit: overlimit.Affinities, Value: o.Affinities, Service: o.AffinityService})
		}
	}
	if tables, err := ConnectionTables(l.balancer, l.policy); err == nil {
		l.counter.Follow(overlimit.Event{Limit: overlimit.UDPFlows}, tables["balancer"].Evicted+tables["policy"].Evicted)
		if o.Unhashed != "" {
			l.counter.Follow(overlimit.Event{Limit: overlimit.UDPSessions, Service: o.Unhashed}, tables["balancer"].Evicted)
		} else {
			l.counter.Unfollow(overlimit.UDPSessions)
		}
	}
	return l.counter.Read()
}
