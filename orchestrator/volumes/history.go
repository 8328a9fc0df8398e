package volumes

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// A disk that returns to a snapshot keeps its marks. So a node stamps the volumes that its tasks write to, with times that the managers
// hand out, and reports the stamps. A copy with an earlier stamp than its record is outdated, which is a way of being missing. Only the
// last stamp may be lost, since some disks confirm a write that a power cut then undoes.
//
// If the store has returned to its past, too, only the nodes can tell. They have stamped copies whose marks the store does not know,
// and the workers of a single manager remember the stamps of its volumes.

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// lastKnown returns the time of the newest data that a copy is known to have had.
func lastKnown(c *store.Volume) time.Time { return latest(c.Written, c.Appeared, c.Mark.InstalledAt()) }

// behind reports whether a volume with the mark of a copy has older data than the record. A stamp from before the data appeared does not
// count, since earlier versions leave it in the record. A directory of the administrator outlives the stamp of its volume.
func behind(c *store.Volume, written time.Time) bool {
	has := latest(written, c.Appeared, c.Mark.InstalledAt())
	lacksOnlyLast := !has.IsZero() && has.Equal(c.WrittenBefore)
	return c.Written.After(has) && !lacksOnlyLast && (!written.IsZero() || !c.Mark.External() || Outdated(c))
}

// setWritten records the stamp that a node has reported.
func setWritten(c *store.Volume, written time.Time) {
	switch {
	case written.After(c.Written):
		c.WrittenBefore = lastKnown(c)
	case written.Before(c.Written):
		c.WrittenBefore = time.Time{}
	}
	c.Written = written
}

// safeStamp returns the newest stamp of a copy that outlasts a power cut.
func safeStamp(c *store.Volume) time.Time {
	if c.WrittenBefore.IsZero() {
		return c.Written
	}
	return c.WrittenBefore
}

// Outdated reports whether a copy is missing because it has older data than the cluster knew.
func Outdated(c *store.Volume) bool { return c.Replaced && !c.ReturnedTo.IsZero() }

// setOutdated keeps tasks from a copy whose data is from an earlier time.
func setOutdated(c *store.Volume, written time.Time) {
	if !Outdated(c) {
		c.Missing, c.Replaced, c.ReturnedTo = true, true, latest(written, c.CreatedAt)
	}
}

// nextStamp returns a time after all that are known of the volumes of a node, even if a clock was wrong.
func nextStamp(v *store.View, nodeID string) time.Time {
	at := time.Now()
	for _, c := range v.VolumesOnNode(nodeID) {
		at = latest(at, lastKnown(c))
	}
	return at.UTC().Add(time.Microsecond)
}

// forgotten returns when tasks have used a reported volume, or an operation has filled it, if the store knows nothing of that.
func (h *history) forgotten(v *store.View, nodeID string, found protocol.Volume) (at time.Time, is bool) {
	at = latest(found.Written, found.Mark.InstalledAt())
	if c := v.Volume(found.Name, nodeID); at.IsZero() || c != nil && !c.Stale && c.Mark.Matches(found.Mark) {
		return at, false
	}
	recorded := func(c *store.Volume) bool { return c.Mark != "" && c.Mark.Matches(found.Mark) }
	replaces := func(op *store.VolumeOp) bool {
		return op.CreatedAt.Equal(at) || op.Installing && op.Since.After(at) && op.Since.Before(h.started)
	}
	return at, !slices.ContainsFunc(v.VolumesNamed(found.Name), recorded) && !slices.ContainsFunc(v.VolumeOpsOn(found.Name), replaces)
}

func (h *history) hasForgotten(v *store.View, nodeID string, report protocol.VolumeReport) bool {
	return slices.ContainsFunc(report.Volumes, func(found protocol.Volume) bool { _, is := h.forgotten(v, nodeID, found); return is })
}

// onlyManager returns the ID of the manager, or "" if there are several.
func onlyManager(v *store.View) string {
	managers := slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return n.Spec.Role != swarm.NodeRoleManager })
	if len(managers) != 1 {
		return ""
	}
	return managers[0].ID
}

// isWitness reports whether a node is among the few that remember the stamps of the only manager. Each costs a report per stamp.
func isWitness(v *store.View, nodeID string) bool {
	const maxWitnesses = 8
	nodes := slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return n.ID >= nodeID || !placement.Reached(n) })
	return len(nodes) < maxWitnesses
}

// dataID identifies a copy without revealing its name. It outlasts a restore, which a snapshot may precede.
func dataID(c *store.Volume) string {
	return fmt.Sprintf("%.12x", sha256.Sum256([]byte(c.Key())))
}

// history compares the store with what nodes know of the time before this manager started.
type history struct {
	started  time.Time
	announce func(time.Time)

	mu sync.Mutex
	// heard has the nodes whose reports were compared.
	heard map[string]bool
	// atStart has lastKnown at the start by dataID, because a task may have run by the time a node returns.
	atStart map[string]time.Time
	// witnessed has the newest stamps from before the start that workers remember, by dataID.
	witnessed map[string]time.Time
}

func newHistory(announce func(time.Time)) *history {
	return &history{
		started: time.Now(), announce: announce,
		heard: map[string]bool{}, atStart: map[string]time.Time{}, witnessed: map[string]time.Time{},
	}
}

// missed reports whether a copy lacks what was written at a time before the start.
func (h *history) missed(c *store.Volume, at time.Time) bool {
	known, found := h.atStart[dataID(c)]
	return found && at.After(latest(known, c.Appeared, c.Mark.InstalledAt())) && at.Before(h.started)
}

// compare keeps tasks from the copies of which a node knows newer data. It must precede applyReport. It returns false for the only
// manager until all nodes have reported.
func (h *history) compare(tx *store.Tx, nodeID string, report protocol.VolumeReport) (done bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	v, manager := tx.View, onlyManager(tx.View)
	newer := map[*store.Volume]string{} // the node with the newer copy, if any has one
	complete := time.Since(h.started) > protocol.DecideTimeout || !slices.ContainsFunc(v.Nodes(), func(n *store.Node) bool {
		return n.ID != nodeID && !h.heard[n.ID] && placement.Reached(n)
	})
	for _, c := range v.VolumesOnNode(manager) {
		id := dataID(c)
		if at := report.Witnessed[id]; !h.heard[nodeID] && at.After(h.witnessed[id]) && at.Before(h.started) {
			h.witnessed[id] = at
		}
		if complete && !c.Missing && h.missed(c, h.witnessed[id]) { // not earlier, or the advice might lack a newer copy
			newer[c] = ""
		}
	}
	for _, found := range report.Volumes {
		at, is := h.forgotten(v, nodeID, found)
		if !is || at.After(h.started) {
			continue
		}
		for _, c := range v.VolumesNamed(found.Name) {
			if c.NewerOn != nodeID && (at.After(lastKnown(c)) || h.missed(c, at) || Outdated(c) && at.After(c.ReturnedTo)) {
				newer[c] = nodeID
			}
		}
	}
	maps.DeleteFunc(newer, func(c *store.Volume, _ string) bool { return !irreplaceable(v, c) })
	for c, on := range newer {
		next := *c
		if !c.Missing {
			setOutdated(&next, c.Written)
		}
		next.NewerOn, next.Written, next.WrittenBefore = on, nextStamp(v, c.NodeID), time.Time{} // no disk has this stamp
		tx.Update(&next)
	}
	return manager != nodeID || complete && (h.heard[manager] || len(h.witnessed) == 0)
}

// answer adds to the reply for a report that was compared and applied.
func (h *history) answer(v *store.View, nodeID string, report protocol.VolumeReport, reply *protocol.VolumeReply) {
	h.mu.Lock()
	defer h.mu.Unlock()
	manager, found := onlyManager(v), byName(report)
	for _, c := range v.VolumesOnNode(nodeID) {
		if has := found[c.Name]; isCopy(c, has) && behind(c, has.Written) && irreplaceable(v, c) {
			reply.Outdated, reply.Invalid, reply.Again = append(reply.Outdated, c.Name), append(reply.Invalid, c.Name), true
		} else if c.Stale || !isCopy(c, has) {
			reply.Invalid = append(reply.Invalid, c.Name)
		}
		if !h.heard[nodeID] && manager != "" && len(c.Services) > 0 {
			h.atStart[dataID(c)] = lastKnown(c)
		}
	}
	h.heard[nodeID], reply.Stamp = true, nextStamp(v, nodeID)
	stamps := map[string]time.Time{}
	for _, c := range v.VolumesOnNode(manager) {
		if irreplaceable(v, c) && !c.Missing && !c.Written.IsZero() {
			stamps[dataID(c)] = latest(safeStamp(c), h.witnessed[dataID(c)])
		}
	}
	reply.Excused = manager != "" && !isWitness(v, nodeID)
	if manager != nodeID && !reply.Excused {
		reply.Stamps = stamps
	} else if manager == nodeID && len(stamps) > 0 {
		h.announce(latest(slices.Collect(maps.Values(stamps))...))
	}
}
