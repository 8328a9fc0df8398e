package store

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"time"
)

// Removed nodes stay blocked until their certificates have expired. Cluster.BlockedNodes contains the first
// ones, where managers of all versions find them. Each change writes the whole list, so when it contains
// maxListedNodes, each further node gets an object of its own, a block.
//
// Earlier versions fail if they find an unknown kind of object. So a block is stored as a Spec without a
// service. Earlier versions keep these and include them in snapshots, but do not use them:
//
//	ServiceID     empty
//	Number        hash of the node ID
//	RegistryAuth  the node ID, a space, and the last day of the block (UTC)

const (
	// maxListedNodes limits the nodes in Cluster.BlockedNodes. Each takes about 60 bytes.
	maxListedNodes = 256
	// maxUnblocked limits the number of expired blocks that one change removes.
	maxUnblocked = 100
)

// Blocked reports whether a node was removed and may still have a valid certificate.
func (v *View) Blocked(nodeID string) bool {
	if c := v.Cluster(); c != nil {
		if _, listed := c.BlockedNodes[nodeID]; listed {
			return true
		}
	}
	if len(v.specs.index(specByBlockEnd)) == 0 {
		return false // the usual case; managers ask twice a second for each open request
	}
	s := v.Spec("", blockNumber(nodeID))
	return s != nil && blockedNode(s) == nodeID
}

// BlockNodes blocks nodes until a time, and removes blocks that have expired. It may update the
// cluster object, so the transaction must not update that otherwise.
func (t *Tx) BlockNodes(now, until time.Time, nodeIDs ...string) {
	c := t.Cluster()
	if c == nil {
		return
	}
	t.unblock(now, nodeIDs)
	listed := maps.Clone(c.BlockedNodes)
	maps.DeleteFunc(listed, func(_ string, end time.Time) bool { return !end.After(now) })
	if len(listed)+len(nodeIDs) > maxListedNodes {
		for _, id := range nodeIDs {
			t.block(id, until)
		}
		return
	}
	if listed == nil {
		listed = map[string]time.Time{}
	}
	for _, id := range nodeIDs {
		listed[id] = until.UTC()
	}
	next := *c
	next.BlockedNodes = listed
	t.Update(&next)
}

func (t *Tx) block(nodeID string, until time.Time) {
	s := &Spec{Number: blockNumber(nodeID), RegistryAuth: nodeID + " " + day(until)}
	if old := t.Spec("", s.Number); old != nil {
		s.Meta = old.Meta
		t.Update(s)
		return
	}
	t.Create(s)
}

// unblock removes expired blocks, except those of the nodes in again, which are blocked again.
func (t *Tx) unblock(now time.Time, again []string) {
	today, left := day(now), maxUnblocked
	for end, blocks := range t.specs.index(specByBlockEnd) {
		if end >= today {
			continue
		}
		for _, s := range blocks {
			if slices.Contains(again, blockedNode(s)) {
				continue
			}
			if left--; left < 0 {
				return
			}
			t.Remove(s)
		}
	}
}

func blockNumber(nodeID string) uint64 {
	sum := sha256.Sum256([]byte(nodeID))
	return binary.BigEndian.Uint64(sum[:])
}

func day(at time.Time) string { return at.UTC().Format(time.DateOnly) }

// blockedNode returns the ID of the node that a block is for.
func blockedNode(s *Spec) string {
	id, _, _ := strings.Cut(s.RegistryAuth, " ")
	return id
}

// blockEnd returns the last day of a block, or an empty string for other specs.
func blockEnd(s *Spec) string {
	if s.ServiceID != "" {
		return ""
	}
	_, end, _ := strings.Cut(s.RegistryAuth, " ")
	return end
}
