package store

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// block keeps a removed node out of the cluster until its certificates have expired.
type block struct {
	swarm.Meta
	NodeID string
	Until  time.Time
}

// Kind implements Object.
func (*block) Kind() Kind { return KindBlock }

// Key implements Object.
func (o *block) Key() string       { return o.NodeID }
func (o *block) meta() *swarm.Meta { return &o.Meta }
func (o *block) clone() Object     { c := *o; return &c }

// maxUnblocked limits the number of expired blocks that one change removes.
const maxUnblocked = 100

// Blocked reports whether a node was removed and may still have a valid certificate.
func (v *View) Blocked(nodeID string) bool {
	return blockTable.in(v).get(nodeID) != nil || v.blockedInOldForm(nodeID)
}

// BlockNodes blocks nodes until a time, and removes blocks that have expired. It may update the
// cluster object, so the transaction must not update that otherwise.
func (t *Tx) BlockNodes(now, until time.Time, nodeIDs ...string) {
	if t.Level() < LevelKinds {
		t.blockInOldForm(now, until, nodeIDs)
		return
	}
	removeExpired(t, blockTable.in(t.View).index(blockByEnd), now, func(b *block) bool { return slices.Contains(nodeIDs, b.NodeID) })
	for _, id := range nodeIDs {
		t.save(&block{NodeID: id, Until: until.UTC()})
	}
}

// removeExpired removes the objects of an index by last day that have expired, except those to keep.
func removeExpired[T Object](t *Tx, byEnd map[string]map[string]T, now time.Time, keep func(T) bool) {
	today, left := day(now), maxUnblocked
	for end, blocks := range byEnd {
		if end >= today {
			continue
		}
		for _, b := range blocks {
			if keep(b) {
				continue
			}
			if left--; left < 0 {
				return
			}
			t.Remove(b)
		}
	}
}

func day(at time.Time) string { return at.UTC().Format(time.DateOnly) }
