package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// group holds the state that tasks of one version share within a batch.
type group struct {
	*requirements
	index *nodeIndex // nil until it is needed
	now   time.Time
	// onAllNodes is set if nearly all nodes have tasks of the service. serviceIndex is then
	// the service's own index, if it has one.
	onAllNodes   bool
	serviceIndex *nodeIndex
	ranking      *ranking // nil until it is needed
	reason       string   // why no further node qualifies
}

// with returns a group for one task that has other requirements.
func (g *group) with(req *requirements) *group {
	g.ranking = nil // it is valid only as long as it makes all picks
	return &group{requirements: req, index: g.index, now: g.now}
}

// place selects nodes for the tasks and counts the tasks there.
func (l *Loop) place(tasks []*store.Task, now time.Time) []result {
	results := make([]result, 0, len(tasks))
	var g group
	for _, t := range tasks {
		if v := versionOf(t); g.requirements == nil || g.version != v {
			req := l.requirements(v)
			g = group{requirements: req, index: l.indexes.byRules[req.rulesKey], now: now}
		}
		if t.InPlace {
			results = append(results, l.placeSuccessor(t, &g))
		} else {
			results = append(results, l.placeOne(t, &g))
		}
	}
	return results
}

func (l *Loop) requirements(v version) *requirements {
	s := l.specs[v]
	if s == nil {
		return &requirements{version: v, rulesKey: fmt.Sprint(placement.Rules{})}
	}
	req := requirementsOf(v, &s.Template, l.hostPortsOf(v))
	req.services, req.underPolicy = l.services, l.underPolicy[v]
	req.onOverlay = !onHostNetwork(s.Template.Networks)
	req.plugins = placement.PluginsOf(&s.Template, l.defaultLog)
	if len(req.ports) > 0 {
		req.ingressPorts, req.granted = ingressPorts(l.services), store.GrantedToOthers(l.grants, l.services[v.service].stack)
	}
	return &req
}

// hostPortsOf returns the ports that each task of a version publishes on its node. Hooks publish none.
func (l *Loop) hostPortsOf(v version) []swarm.PortConfig {
	if s := l.specs[v]; s != nil && s.Hook {
		return nil
	}
	return l.services[v.service].host
}

// placeOne gives a task the room that is held for it. As under Compose, reserved memory does not keep the task of a project from running
// if only one node could ever take it.
func (l *Loop) placeOne(t *store.Task, g *group) result {
	if p := l.pins[t.ID]; p != nil && !p.brief {
		req := *g.requirements
		req.pin = p
		r := l.placeByData(t, g.with(&req))
		if r.node != "" {
			p.node.held = p.node.held.minus(p.held)
			delete(l.pins, t.ID)
		}
		return r
	}
	r := l.placeByData(t, g)
	if r.reason == "" || !g.inProject || g.reservation.MemoryBytes == 0 {
		return r
	}
	if t.NodeID == "" && !l.homes[t.ID].Required && l.soleNode(g.version) == nil {
		return r
	}
	req := *g.requirements
	req.reservation.MemoryBytes = 0
	return l.placeByData(t, g.with(&req))
}

func (l *Loop) placeByData(t *store.Task, g *group) result {
	switch h, hasData := l.homes[t.ID]; {
	case h.company != nil:
		return l.placeInCompany(t, g, h)
	case hasData:
		return l.placeAtHome(t, g, h)
	}
	return l.placeAnywhere(t, g)
}

// placeAnywhere places a task that no data draws to a node.
func (l *Loop) placeAnywhere(t *store.Task, g *group) result {
	if n := l.nodes[t.PreparedOn]; n != nil && g.fits(n) {
		g.ranking = nil // it is valid only as long as it makes all picks
		return l.assign(t, n, g)
	}
	if t.NodeID == "" {
		if r, placed := l.placeElsewhere(t, g); placed {
			return r
		}
		return l.chooseNode(t, g)
	}
	n, reason := l.boundNode(t.NodeID, g.requirements) // a task of a global service, or one that is ahead of its data
	if n == nil {
		return result{task: t, reason: reason}
	}
	return l.assign(t, n, g)
}

// boundNode returns the node of a task that can run nowhere else. If it cannot run there,
// it returns nil and the reason.
func (l *Loop) boundNode(id string, req *requirements) (*node, string) {
	n := l.nodes[id]
	switch {
	case n == nil:
		return nil, req.explainFailure(nil)
	case !req.fits(n):
		return nil, req.explainFailure([]*node{n})
	}
	return n, ""
}

// chooseNode assigns the task to the best node, or returns the reason why none qualifies.
func (l *Loop) chooseNode(t *store.Task, g *group) (r result) {
	if g.ranking == nil && len(g.preferences) == 0 {
		if n := l.firstFit(g); n != nil {
			return l.assign(t, n, g)
		}
	}
	if g.reason != "" {
		return result{task: t, reason: g.reason}
	}
	if g.ranking == nil {
		g.ranking = newRanking(slices.Collect(maps.Keys(l.indexOf(g).keys)), g.requirements, g.now)
	}
	if n := g.ranking.next(func(n *node) { r = l.assign(t, n, g) }); n == nil {
		g.reason = g.explainFailure(slices.SortedFunc(maps.Values(l.nodes), func(a, b *node) int { return cmp.Compare(a.ID, b.ID) }))
		return result{task: t, reason: g.reason}
	}
	return r
}

// indexOf returns the index of the nodes that the rules of a group allow.
func (l *Loop) indexOf(g *group) *nodeIndex {
	if g.index == nil {
		g.index = l.indexFor(g.requirements)
	}
	return g.index
}

// firstFit returns the best node if the indexes find it without ranking all nodes, or nil.
func (l *Loop) firstFit(g *group) *node {
	if g.index == nil {
		// Thousands of services may have long constraints of their own. Most of them allow one of the
		// first nodes, and then the other nodes are not checked.
		if n := l.indexes.all.first(g.requirements, g.now); n != nil {
			return n
		}
	}
	if !g.onAllNodes {
		if n := l.indexOf(g).first(g.requirements, g.now); n != nil {
			return n
		}
		g.serviceIndex, g.onAllNodes = l.serviceIndexFor(g.requirements), true
	}
	if g.serviceIndex == nil {
		return nil
	}
	return g.serviceIndex.first(g.requirements, g.now)
}

// assign assigns the task to a node that fits, and counts it there.
func (l *Loop) assign(t *store.Task, n *node, g *group) result {
	r := result{task: t, node: n.ID}
	r.generics, _ = n.pickGenerics(g.reservation.GenericResources)
	r.ports, _ = n.assignPorts(g.requirements)
	l.add(t.ID, n, usage{reservation: l.reservationOf(versionOf(t)), active: tasklife.Wanted(t), exclusive: exclusiveOf(r.generics, portsOf(r.ports))})
	return r
}
