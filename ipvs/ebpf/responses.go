package ebpf

import (
	"fmt"
	"net/netip"

	"github.com/meshd/meshd/ipvs"
)

// Responses counts the responses of HTTP/1 that a client has got from a service; see bpf/status.h. Those with direct server return do not
// pass the node that counts.
type Responses struct {
	Key  ipvs.Key
	Name string
	// Client is zero for clients outside of the cluster. A hash of their addresses divides them into groups, from 1.
	Client netip.Addr
	Group  int
	// Backend is only set for clients outside.
	Backend netip.Addr
	// The numbers of responses with a status of 2xx, 3xx, 4xx and 5xx.
	Succeeded, Redirected, Rejected, Failed uint64
}

// The structures of bpf/status.h.
type (
	responseKey struct {
		Service, Group uint32
		Party          addr
	}
	responses [4]uint64
)

// TakeResponses returns the responses since its previous call. It leaves out those through port forwards.
func (b *Balancer) TakeResponses() ([]Responses, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held == nil {
		return nil, nil
	}
	sums, m := map[responseKey]responses{}, b.objects.Responses
	err := inBatches(m, m.BatchLookupAndDelete, b.held.cpus, func(k responseKey, v responses) bool {
		old := sums[k]
		sums[k] = responses{old[0] + v[0], old[1] + v[1], old[2] + v[2], old[3] + v[3]}
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("load balancer responses: %w", err)
	}
	if len(sums) == 0 {
		return nil, nil
	}
	keys := map[uint32]ipvs.Key{}
	for key, e := range b.held.held {
		keys[e.id.ID] = key
	}
	var out []Responses
	for k, n := range sums {
		if key, ok := keys[k.Service]; ok && !b.held.state.IsPortForward(key) {
			r := Responses{Key: key, Name: b.names[key], Group: int(k.Group), Succeeded: n[0], Redirected: n[1], Rejected: n[2], Failed: n[3]}
			if r.Group > 0 {
				r.Backend = k.Party.netip()
			} else {
				r.Client = k.Party.netip()
			}
			out = append(out, r)
		}
	}
	return out, nil
}
