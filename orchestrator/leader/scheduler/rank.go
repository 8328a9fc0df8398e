package scheduler

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/placement"
)

// ranking holds the nodes that qualify for the tasks of a version, best first. It is a tree
// with one level for each placement preference. Each branch holds the nodes with one value
// of a label, and counts their tasks of the service. Nodes without the label form a branch
// of their own. Without preferences, the tree is a single leaf.
//
// A ranking is valid while only its own picks change the nodes.
type ranking struct {
	demand *requirements
	root   *branch
}

// branch is a branch of the tree, or a leaf if branches is nil.
type branch struct {
	tasks    int
	branches []*branch
	nodes    nodeHeap
}

// newRanking ranks the nodes that qualify.
func newRanking(nodes []*node, req *requirements, now time.Time) *ranking {
	var fit []*node
	for _, n := range nodes {
		if req.fits(n) {
			fit = append(fit, n)
		}
	}
	return &ranking{req, newBranch(fit, req, req.preferences, now)}
}

func newBranch(nodes []*node, req *requirements, preferences []string, now time.Time) *branch {
	b := &branch{}
	for _, n := range nodes {
		b.tasks += n.byService[req.version.service]
	}
	if len(preferences) == 0 {
		b.nodes = make(nodeHeap, 0, len(nodes))
		for _, n := range nodes {
			b.nodes = append(b.nodes, candidate{n, n.recentFailures(req.version, now), n.byService[req.version.service]})
		}
		heap.Init(&b.nodes)
		return b
	}
	for _, part := range groupByLabel(nodes, preferences[0]) {
		b.branches = append(b.branches, newBranch(part, req, preferences[1:], now))
	}
	return b
}

// groupByLabel groups nodes by the value of a label, in the order of the values.
func groupByLabel(nodes []*node, label string) [][]*node {
	byValue := map[string][]*node{}
	for _, n := range nodes {
		value, _ := placement.Value(label, n.Node)
		byValue[value] = append(byValue[value], n)
	}
	out := make([][]*node, 0, len(byValue))
	for _, value := range slices.Sorted(maps.Keys(byValue)) {
		out = append(out, byValue[value])
	}
	return out
}

// next returns the node for the next task, or nil if none is left. enter must count the
// task on the node before it returns.
func (r *ranking) next(enter func(*node)) *node { return r.root.next(r.demand, enter) }

func (b *branch) next(req *requirements, enter func(*node)) *node {
	if b.branches == nil {
		n := b.nodes.next(req, enter)
		if n != nil {
			b.tasks++
		}
		return n
	}
	for len(b.branches) > 0 {
		i := 0
		for j, c := range b.branches {
			if c.tasks < b.branches[i].tasks {
				i = j
			}
		}
		if n := b.branches[i].next(req, enter); n != nil {
			b.tasks++
			return n
		}
		b.branches = slices.Delete(b.branches, i, i+1) // all nodes of the branch are full
	}
	b.branches = []*branch{} // not nil, so it does not become a leaf
	return nil
}

// candidate is a node with its sort keys.
type candidate struct {
	*node
	failures, tasks int
}

// nodeHeap is a heap of nodes. First come nodes on which the task did not fail repeatedly,
// then those with the fewest tasks of the service, then those with the fewest tasks.
type nodeHeap []candidate

// Len implements heap.Interface.
func (h nodeHeap) Len() int { return len(h) }

// Swap implements heap.Interface.
func (h nodeHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Less implements heap.Interface.
func (h nodeHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	return cmp.Or(cmp.Compare(a.failures, b.failures), cmp.Compare(a.tasks, b.tasks),
		cmp.Compare(a.active, b.active), cmp.Compare(a.ID, b.ID)) < 0
}

// Push implements heap.Interface.
func (h *nodeHeap) Push(x any) { *h = append(*h, x.(candidate)) }

// Pop implements heap.Interface.
func (h *nodeHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func (h *nodeHeap) next(req *requirements, enter func(*node)) *node {
	if len(*h) == 0 {
		return nil
	}
	n := (*h)[0].node
	enter(n)
	if !req.fits(n) {
		heap.Pop(h)
		return n
	}
	(*h)[0].tasks++
	heap.Fix(h, 0)
	return n
}
