package volumes

import (
	"net/http"
	"slices"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/rpc"
	"github.com/meshd/meshd/orchestrator/store"
)

// A node may report this many volumes in a second, and all of them twice at once.
const volumesPerSecond, volumesBurst = 500, 2 * protocol.MaxVolumes

// Inventory returns the handler of protocol.PathVolumes. It stores which volumes a node has.
func Inventory(s *store.Store, p store.Proposer) http.HandlerFunc {
	limit := rpc.NewRateLimiter(volumesPerSecond, volumesBurst)
	handle := func(r *http.Request) error {
		var report protocol.VolumeReport
		if err := rpc.Read(r, &report); err != nil {
			return err
		}
		ctx, node := r.Context(), rpc.Peer(r.Context()).NodeID
		if err := limit.Wait(ctx, node, max(len(report.Volumes), control.MaxBatch/10)); err != nil {
			return err
		}
		for more := true; more; {
			err := store.Transact(ctx, s, p, func(tx *store.Tx) error {
				err := applyReport(tx, node, report)
				more = tx.Len() >= control.MaxBatch
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if err := handle(r); err != nil {
			rpc.Fail(w, err)
			return
		}
		rpc.Reply(w, struct{}{})
	}
}

// applyReport makes the stored volumes of a node match those that it has, until the batch is full.
func applyReport(tx *store.Tx, nodeID string, report protocol.VolumeReport) error {
	n := tx.Node(nodeID)
	if err := tx.Require("recording volumes", store.Need{Level: store.LevelKinds}); err != nil || n == nil {
		return err
	}
	exists := make(map[string]bool, len(report.Volumes))
	for _, v := range report.Volumes {
		if !exists[v.Name] && tx.Len() < control.MaxBatch {
			save(tx, n, v)
		}
		exists[v.Name] = true
	}
	for _, c := range tx.VolumesOnNode(nodeID) {
		// A task may have created the volume after the node listed them.
		if !exists[c.Name] && tx.Len() < control.MaxBatch && !inUse(tx.View, c) && !reserved(tx.View, c) && !misplaced(c, report) {
			tx.Remove(c)
		}
	}
	return nil
}

// reserved reports whether an operation needs the record of a copy, which its node may not have yet or any more.
func reserved(v *store.View, c *store.Volume) bool {
	return slices.ContainsFunc(v.VolumeOpsOn(c.Name), func(op *store.VolumeOp) bool {
		return op.To == c.NodeID && !op.Ended() || c.Stale && touches(op, c.NodeID) && !op.Cleaned
	})
}

// save stores a volume that a node has.
func save(tx *store.Tx, n *store.Node, v protocol.Volume) {
	if old := tx.Volume(v.Name, n.ID); old != nil {
		if next := *old; next.Remote != v.Remote || next.Options != v.Options || next.Hostname != n.Hostname() {
			next.Remote, next.Options, next.Hostname = v.Remote, v.Options, n.Hostname()
			tx.Update(&next)
		}
		return
	}
	// The container of a task that is prepared ahead of its data creates an empty volume.
	tx.Create(&store.Volume{Name: v.Name, NodeID: n.ID, Hostname: n.Hostname(), Remote: v.Remote, Options: v.Options, Stale: arrives(tx.View, v.Name, n.ID)})
}
