package scheduler

import (
	"cmp"
	"time"

	"github.com/google/btree"

	"github.com/meshd/meshd/orchestrator/placement"
)

// nodeIndex holds the nodes that take new tasks and satisfy a set of rules, sorted by their
// number of tasks. Most services have fewer tasks than there are nodes. Their tasks go to
// the first node without a task of the service, which is found without scanning the others.
//
// If a service has tasks on nearly every node, this search fails. When such a service keeps
// getting a few tasks at a time, it gets an index of its own, which sorts nodes by their
// tasks of the service first. Large batches are ranked together instead (rank.go).
type nodeIndex struct {
	rules placement.Rules
	// service is set for an index that belongs to one service.
	service string
	tree    *btree.BTree // of indexKey
	keys    map[*node]indexKey
}

// indexKey is the sort key of a node.
type indexKey struct {
	own, active int
	node        *node
}

// Less implements btree.Item.
func (k indexKey) Less(than btree.Item) bool {
	other := than.(indexKey)
	return cmp.Or(cmp.Compare(k.own, other.own), cmp.Compare(k.active, other.active), cmp.Compare(k.node.ID, other.node.ID)) < 0
}

// degree is the degree of the B-tree. It makes a tree node a few cache lines long.
const degree = 16

func newNodeIndex(r placement.Rules, service string, nodes map[string]*node) *nodeIndex {
	ix := &nodeIndex{rules: r, service: service, tree: btree.New(degree), keys: map[*node]indexKey{}}
	for _, n := range nodes {
		ix.update(n, false)
	}
	return ix
}

func (ix *nodeIndex) keyOf(n *node) indexKey {
	if ix.service == "" {
		return indexKey{active: n.active, node: n}
	}
	return indexKey{n.byService[ix.service], n.active, n}
}

// update adds or removes a node after it changed. gone is set if it was removed from the
// cluster.
func (ix *nodeIndex) update(n *node, gone bool) {
	_, in := ix.keys[n]
	admit := !gone && placement.Open(n.Node) && ix.rules.Allow(n.Node)
	switch {
	case admit && !in:
		ix.keys[n] = ix.keyOf(n)
		ix.tree.ReplaceOrInsert(ix.keys[n])
	case !admit && in:
		ix.tree.Delete(ix.keys[n])
		delete(ix.keys, n)
	}
}

// refresh moves a node to its current position.
func (ix *nodeIndex) refresh(n *node) {
	old, in := ix.keys[n]
	if !in {
		return
	}
	if now := ix.keyOf(n); now != old {
		ix.tree.Delete(old)
		ix.keys[n] = now
		ix.tree.ReplaceOrInsert(now)
	}
}

// maxScan is the maximum number of nodes that first checks. If it finds none, all nodes are
// ranked.
const maxScan = 64

// first returns the best node that passes all filters, or nil if none of the first maxScan
// nodes does. In an index that is not the service's own, it skips nodes with tasks of the
// service.
func (ix *nodeIndex) first(req *requirements, now time.Time) (found *node) {
	scanned := 0
	ix.tree.Ascend(func(i btree.Item) bool {
		n := i.(indexKey).node
		if (ix.service != "" || n.byService[req.version.service] == 0) && n.recentFailures(req.version, now) == 0 && req.fits(n) {
			found = n
			return false
		}
		scanned++
		return scanned < maxScan
	})
	return found
}

const (
	// maxRuleIndexes limits the sets of rules with an index, because each one must be
	// updated whenever a task starts or ends.
	maxRuleIndexes = 16
	// maxServiceIndexes limits the services with an index of their own.
	maxServiceIndexes = 4
	// rankingsBeforeIndex is the number of rankings after which a service gets its own
	// index. From then on, the index is cheaper.
	rankingsBeforeIndex = 3
)

// indexes holds the current indexes.
type indexes struct {
	// all is the index of all nodes.
	all     *nodeIndex
	byRules map[string]*nodeIndex
	// byVersion holds the indexes of services, by version.
	byVersion map[version]*nodeIndex
	// rankings counts how often batches of a version were ranked.
	rankings map[version]int
}

func newIndexes() *indexes {
	return &indexes{all: newNodeIndex(placement.Rules{}, "", nil), byRules: map[string]*nodeIndex{}, byVersion: map[version]*nodeIndex{}, rankings: map[version]int{}}
}

func (ixs *indexes) each(do func(*nodeIndex)) {
	do(ixs.all)
	for _, one := range ixs.byRules {
		do(one)
	}
	for _, one := range ixs.byVersion {
		do(one)
	}
}

// forget removes the index and the count of a version.
func (ixs *indexes) forget(v version) {
	delete(ixs.byVersion, v)
	delete(ixs.rankings, v)
}

// indexFor returns the index of the nodes that the rules of req allow. It checks the rules for all
// nodes if there is no such index yet.
func (l *Loop) indexFor(req *requirements) *nodeIndex {
	ix := l.indexes.byRules[req.rulesKey]
	if ix != nil {
		return ix
	}
	if len(l.indexes.byRules) >= maxRuleIndexes {
		clear(l.indexes.byRules)
	}
	ix = newNodeIndex(req.rules, "", l.nodes)
	l.indexes.byRules[req.rulesKey] = ix
	return ix
}

// serviceIndexFor returns the index of a service, or nil if the service does not need one
// yet.
func (l *Loop) serviceIndexFor(req *requirements) *nodeIndex {
	if ix := l.indexes.byVersion[req.version]; ix != nil {
		return ix
	}
	if l.indexes.rankings[req.version]++; l.indexes.rankings[req.version] <= rankingsBeforeIndex {
		return nil
	}
	if len(l.indexes.byVersion) >= maxServiceIndexes {
		clear(l.indexes.byVersion)
		clear(l.indexes.rankings)
	}
	ix := newNodeIndex(req.rules, req.version.service, l.nodes)
	l.indexes.byVersion[req.version] = ix
	return ix
}
