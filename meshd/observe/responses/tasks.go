package responses

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Recent returns the last responses at published ports, for a query of recent.Path.
func (c *Counter) Recent(query url.Values) map[string]recent.Report {
	c.collect()
	return c.recent.Reports(query)
}

// tally is a number of equal requests.
type tally struct {
	recent.Request
	n uint64
}

// logByTask adds the responses between two times to the log.
func (c *Counter) logByTask(networks []protocol.Network, all []ebpf.Responses, since, now time.Time) {
	mesh := slices.IndexFunc(networks, func(n protocol.Network) bool { return n.Ingress })
	if mesh < 0 || !slices.ContainsFunc(all, func(r ebpf.Responses) bool { return r.Backend.IsValid() }) {
		return
	}
	tasks := map[netip.Addr]*protocol.Endpoint{}
	for i, e := range networks[mesh].Endpoints {
		for _, addr := range e.Addrs {
			tasks[addr] = &networks[mesh].Endpoints[i]
		}
	}
	services := map[string][]tally{}
	for _, r := range all {
		if e := tasks[r.Backend]; e != nil {
			good := tally{recent.Request{Task: e.TaskID, Client: uint16(r.Group)}, r.Succeeded + r.Redirected + r.Rejected}
			bad := tally{recent.Request{Task: e.TaskID, Client: uint16(r.Group), Failed: true}, r.Failed}
			services[e.ServiceID] = append(services[e.ServiceID], good, bad)
		}
	}
	for id, tallies := range services {
		for _, r := range spread(tallies, min(now.Sub(since), time.Minute)) {
			c.recent.Add(id, r, now.Add(-r.Age))
		}
	}
}

// spread returns a sample of counted requests, oldest first. The kernel does not keep their order, so they get random times in a period.
func spread(tallies []tally, period time.Duration) (out []recent.Request) {
	var total uint64
	for _, t := range tallies {
		total += t.n
	}
	share := min(1, recent.Kept/float64(total))
	for _, t := range tallies {
		for range int(float64(t.n)*share + rand.Float64()) {
			t.Age = rand.N(period + 1)
			out = append(out, t.Request)
		}
	}
	slices.SortFunc(out, func(a, b recent.Request) int { return cmp.Compare(b.Age, a.Age) })
	return out
}
