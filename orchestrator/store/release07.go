package store

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"net/netip"
	"slices"
	"strings"
)

// previousRelease is the oldest release whose nodes are admitted.
const previousRelease = "0.7"

// before07 reports whether a version with the capability 4 is of release 0.5 or 0.6, which share that level with 0.7.
func before07(version string) bool { return !strings.HasPrefix(version, previousRelease+".") }

// MaySendPlain reports whether a node needs no encryption: the cluster has none yet, or the node shares a trusted subnet with all others.
func (o *Cluster) MaySendPlain(n *Node, others []*Node) bool {
	e := o.Encryption()
	return !e.Pairs || slices.ContainsFunc(e.Trusted, func(p netip.Prefix) bool {
		outside := func(n *Node) bool { return n.DataAddr.IsValid() && !p.Contains(n.DataAddr.WithZone("")) }
		return p.Contains(n.DataAddr.WithZone("")) && !slices.ContainsFunc(others, outside)
	})
}
