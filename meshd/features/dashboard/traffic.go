package dashboard

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/orchestrator/store"
)

// Activity holds the load of the nodes and the traffic to services.
type Activity struct {
	Nodes    map[string]Load `json:"nodes"`
	Edges    []Edge          `json:"edges"`
	Refusals []Refusal       `json:"refusals,omitempty"`
}

// VisibleIn returns a copy without the connections from and to services and containers that a user's view lacks.
func (a Activity) VisibleIn(v *store.View) Activity {
	if v.SeesStack("") {
		return a
	}
	own := func(k string) bool { return v.Service(strings.TrimPrefix(k, key(kindService, ""))) != nil }
	known := func(k string) bool {
		return own(k) || k == fromOutside || k == fromHTTP || strings.HasPrefix(k, kindNode)
	}
	visible := func(from, to string) bool { return own(from) && known(to) || own(to) && known(from) }
	a.Edges = slices.DeleteFunc(slices.Clone(a.Edges), func(e Edge) bool { return !visible(e.From, e.To) })
	a.Refusals = slices.DeleteFunc(slices.Clone(a.Refusals), func(r Refusal) bool { return !visible(r.From, r.To) })
	return a
}

// Load is the resource usage of a node. Sizes are in bytes.
type Load struct {
	CPU         float64 `json:"cpu"` // utilization of all CPUs, from 0 to 1
	Load1       float64 `json:"load1,omitempty"`
	MemoryUsed  uint64  `json:"memoryUsed"`
	MemoryTotal uint64  `json:"memoryTotal"`
	DiskFree    uint64  `json:"diskFree,omitempty"`
	DiskTotal   uint64  `json:"diskTotal,omitempty"`
	Error       string  `json:"error,omitempty"`
}

// Edge is the traffic from one client to a port of a service. Rate is in new connections per second. It is an estimate if the
// service has several clients; see observe.Client. An edge without a port counts requests instead of connections.
type Edge struct {
	From     string  `json:"from"` // the key of a service or a node, or one of the names below
	To       string  `json:"to"`   // the key of a service
	Port     uint16  `json:"port,omitempty"`
	Open     int     `json:"open"`
	Rate     float64 `json:"rate"`
	Failures float64 `json:"failures,omitempty"` // per second

	Requests measure.Figures `json:"requests,omitzero"`
}

// Values of Edge.From for clients that are not store objects: hosts outside the cluster, clients of the HTTP proxies, and
// containers without a service.
const (
	fromOutside   = "outside"
	fromHTTP      = "http"
	fromContainer = "container"
)

// maxEdges limits the edges sent to a page. The busiest are kept.
const maxEdges = 5000

// edgeKey identifies an edge.
type edgeKey struct {
	from, to string
	port     uint16
}

// edgeSet adds up the traffic of all nodes.
type edgeSet map[edgeKey]*Edge

// at returns the edge from a client to a service, and adds it if it is new.
func (s edgeSet) at(from string, to *store.Service, port uint16) *Edge {
	k := edgeKey{from, key(kindService, to.ID), port}
	if s[k] == nil {
		s[k] = &Edge{From: k.from, To: k.to, Port: k.port}
	}
	return s[k]
}

// compare computes the activity between two collections.
func compare(v *store.View, before, now map[string]sample) Activity {
	out := Activity{Nodes: make(map[string]Load, len(now)), Edges: []Edge{}, Refusals: refusalsOf(v, now)}
	edges := edgeSet{}
	for id, s := range now {
		old, known := before[id]
		if s.err != nil {
			out.Nodes[id] = Load{Error: s.err.Error()}
			continue
		}
		if !known || old.err != nil {
			old = s
		}
		out.Nodes[id] = loadOf(old.Load, s.Load)
		addTraffic(v, edges, id, old, s)
		addRequests(v, edges, old, s)
	}
	addSamples(v, edges, now)
	for _, e := range edges {
		out.Edges = append(out.Edges, *e)
	}
	slices.SortFunc(out.Edges, func(a, b Edge) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(b.Open, a.Open), cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From), cmp.Compare(a.Port, b.Port))
	})
	out.Edges = out.Edges[:min(len(out.Edges), maxEdges)]
	return out
}

func loadOf(old, l observe.Load) Load {
	out := Load{Load1: l.Load1, MemoryUsed: l.MemoryUsed, MemoryTotal: l.MemoryTotal, DiskFree: l.DiskFree, DiskTotal: l.DiskTotal}
	if passed := l.AllSeconds - old.AllSeconds; passed > 0 && !math.IsInf(passed, 1) { // otherwise CPU could be NaN, which JSON cannot encode
		out.CPU = min(max((l.BusySeconds-old.BusySeconds)/passed, 0), 1)
	}
	return out
}

// addTraffic adds the connections that a node balances to edges. It skips services that have just been removed from the store.
func addTraffic(v *store.View, edges edgeSet, node string, old, now sample) {
	counters := map[string]observe.Traffic{}
	for _, t := range old.Traffic {
		counters[t.Way] = t
	}
	seconds := now.at.Sub(old.at).Seconds()
	for _, t := range now.Traffic {
		service := v.ServiceByName(t.Service)
		if service == nil {
			continue
		}
		was, known := counters[t.Way]
		if !known {
			was = t
		}
		recent := 0
		for _, c := range t.Clients {
			recent += c.Recent
		}
		for _, c := range t.Clients {
			e := edges.at(clientKey(v, node, c), service, c.Port)
			e.Open += c.Open
			if recent > 0 && seconds > 0 {
				share := float64(c.Recent) / float64(recent) / seconds
				e.Rate += share * increase(was.Connections, t.Connections)
				e.Failures += share * increase(was.Failures, t.Failures)
			}
		}
	}
}

// addRequests adds the requests to a node's HTTP proxy to edges.
func addRequests(v *store.View, edges edgeSet, old, now sample) {
	seconds := now.at.Sub(old.at).Seconds()
	if old.Routes == nil || seconds <= 0 {
		return
	}
	for route, r := range now.Routes {
		service, was := v.ServiceByName(r.Service), old.Routes[route]
		if service == nil || r.Total == was.Total && r.Active == 0 {
			continue
		}
		e := edges.at(fromHTTP, service, 0)
		e.Open += r.Active
		e.Rate += increase(was.Total, r.Total) / seconds
		e.Failures += increase(was.Failed, r.Failed) / seconds
	}
}

// addSamples adds the figures of the last minute to edges.
func addSamples(v *store.View, edges edgeSet, nodes map[string]sample) {
	sums := map[*Edge]*measure.Sum{}
	for _, n := range nodes {
		for _, s := range n.Samples {
			if service := v.ServiceByName(s.Service); service != nil {
				e := edges.at(callerKey(v, s.Key), service, 0)
				sums[e] = cmp.Or(sums[e], &measure.Sum{})
				sums[e].Add(s)
			}
		}
	}
	for e, sum := range sums {
		e.Requests = sum.Figures()
		if e.From != fromHTTP { // addRequests has set the rate of those
			e.Rate = e.Requests.Rate
		}
		e.Failures = max(e.Failures, e.Rate*e.Requests.Errors)
	}
}

func callerKey(v *store.View, k measure.Key) string {
	switch {
	case k.Caller == "" && k.Estimated:
		return fromOutside
	case k.Caller == "":
		return fromHTTP
	}
	if s := v.ServiceByName(k.Caller); s != nil {
		return key(kindService, s.ID)
	}
	return fromContainer
}

// increase returns how much a counter has grown. Counters reset when a node restarts.
func increase(old, now uint64) float64 {
	if now < old {
		return float64(now)
	}
	return float64(now - old)
}

func clientKey(v *store.View, node string, c observe.Client) string {
	switch {
	case c.Origin == string(ebpf.OriginOutside):
		return fromOutside
	case c.Origin == string(ebpf.OriginNode):
		return key(kindNode, node)
	case v.Service(c.Service) != nil:
		return key(kindService, c.Service)
	}
	return fromContainer
}
