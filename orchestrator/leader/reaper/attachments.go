package reaper

import (
	"context"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// removeAttachments removes the attachments of nodes that are down or removed, to release
// their addresses. Addresses are reused as late as possible. A node that returns reports
// its attachments, and they get the same addresses if these are still free
// (dispatcher.handleAttached).
func (l *Loop) removeAttachments(ctx context.Context) error {
	if len(l.nodes) == 0 {
		return nil
	}
	for more := true; more; {
		err := store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
			more = false
			for _, t := range l.attachments(tx.View) {
				if n := tx.Node(t.NodeID); n != nil && n.Status.State != swarm.NodeStateDown {
					continue
				}
				if more = tx.Len() >= control.MaxBatch; more {
					break
				}
				tx.Remove(t)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// attachments returns the attachments of nodes that changed.
func (l *Loop) attachments(v *store.View) []*store.Task {
	var out []*store.Task
	for _, id := range slices.Sorted(maps.Keys(l.nodes)) {
		for _, t := range v.TasksOnNode(id) {
			if t.Attached() {
				out = append(out, t)
			}
		}
	}
	return out
}
