package checks

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"slices"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkPlainNodes reports the nodes of release 0.7 whose traffic should be encrypted.
func checkPlainNodes(q *check.Case) {
	q.Reads(store.KindCluster, store.KindNode)
	var names []string
	all := q.Nodes()
	for _, n := range all {
		if n.Capability() < store.Capability && !n.TooOld() && !q.Cluster().MaySendPlain(n, all) {
			names = append(names, check.OfNode(n).Name)
		}
	}
	slices.Sort(names)
	if len(names) > 0 {
		q.Warn(check.OfCluster(), "old nodes", catalog.NodeUnencrypted,
			"traffic to and from "+phrase.Some(names, namedTasks)+" is not encrypted, because meshd is of release 0.7 there",
			"upgrade with `meshctl node upgrade`, or remove nodes that are gone").For = check.Transient
	}
}
