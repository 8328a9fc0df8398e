package autoscale

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// A round asks at most so many nodes with load, and so many without. The others wait for their turn.
const busyNodes, quietNodes = 256, 64

// poller keeps the last report of each node that is up. It waits for none, so that a silent node delays no decision.
type poller struct {
	via     http.RoundTripper
	running sync.WaitGroup
	sources map[string]*source // by node ID
	mu      sync.Mutex         // guards the fields of the sources
}

type source struct {
	node          *store.Node
	asked         time.Time
	pending, busy bool
	report        demand.Report // nil if the node has not responded
}

// ask sends a query to the nodes whose turn it is.
func (p *poller) ask(ctx context.Context, nodes []*store.Node, q demand.Query) {
	p.mu.Lock()
	defer p.mu.Unlock()
	left := map[bool]int{true: busyNodes, false: quietNodes}
	for _, s := range p.track(nodes) {
		if s.pending || left[s.busy] == 0 {
			continue
		}
		left[s.busy]--
		s.pending, s.asked = true, time.Now()
		n := s.node
		p.running.Go(func() {
			byNode, _ := demand.Ask(ctx, p.via, []*store.Node{n}, q)
			p.record(s, byNode[n.ID])
		})
	}
}

// track returns the sources of the nodes that are up, beginning with the one that has waited longest.
func (p *poller) track(nodes []*store.Node) (all []*source) {
	known := p.sources
	p.sources = make(map[string]*source, len(nodes))
	for _, n := range nodes {
		if !placement.Reached(n) {
			continue
		}
		s := known[n.ID]
		if s == nil {
			s = &source{}
		}
		s.node, p.sources[n.ID], all = n, s, append(all, s)
	}
	slices.SortFunc(all, func(a, b *source) int { return a.asked.Compare(b.asked) })
	return all
}

func (p *poller) record(s *source, r demand.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.pending, s.report, s.busy = false, r, s.busy && r == nil
	for _, u := range r {
		s.busy = s.busy || u.Requests+u.Connections+u.CPU > 0
	}
}

// reports returns the last reports by node, and whether each node has one that is not overdue.
func (p *poller) reports() (byNode map[string]demand.Report, complete bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	byNode, complete = make(map[string]demand.Report, len(p.sources)), true
	for id, s := range p.sources {
		byNode[id] = s.report
		complete = complete && s.report != nil && (!s.pending || time.Since(s.asked) < interval)
	}
	return byNode, complete
}
