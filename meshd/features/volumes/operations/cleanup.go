package operations

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// cleanUpTimeout limits an attempt to clean up, because new operations on the same volumes wait for it.
const cleanUpTimeout = 10 * time.Minute

func ready(n *store.Node) bool { return n != nil && n.Status.State == swarm.NodeStateReady }

// untidy returns the nodes that an ended operation can be cleaned up on now, and whether no others remain.
func untidy(v *store.View, op *store.VolumeOp, tidy map[string]bool) (nodes []string, last bool) {
	if op.Cleaned {
		return nil, false
	}
	last = true
	for _, id := range nodesOf(op) {
		switch n := v.Node(id); {
		case n == nil || tidy[id]:
		case ready(n):
			nodes = append(nodes, id)
		default:
			last = false
		}
	}
	return nodes, last
}

// needsCleanUp reports whether cleanUp has something to do.
func needsCleanUp(v *store.View, op *store.VolumeOp, tidy map[string]bool, watch *clock.Watch) bool {
	nodes, last := untidy(v, op, tidy)
	decided := func(k store.KeptVolume) bool { return fateOf(v, op, k, watch) != undecided }
	return len(nodes) > 0 || last || slices.ContainsFunc(op.Kept, decided)
}

// cleanUp removes what an ended operation has left on the nodes that are up, and adds these nodes to tidy.
func (r *Run) cleanUp(ctx context.Context, tidy map[string]bool) (failed error) {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	var nodes []string
	var last bool
	r.cfg.Store.View(func(v *store.View) { nodes, last = untidy(v, r.in(v), tidy) })
	for _, node := range nodes {
		err := r.cleanNode(ctx, node)
		tidy[node], failed = err == nil, errors.Join(failed, err)
	}
	if last && failed == nil {
		failed = r.Update(ctx, func(_ *store.Tx, op *store.VolumeOp) error { op.Cleaned = true; return nil })
	}
	return errors.Join(failed, r.expire(ctx))
}

// cleanNode ends an operation on a node. If it has failed, the target first drops its empty volumes, which are not worth keeping.
func (r *Run) cleanNode(ctx context.Context, node string) error {
	op := r.Op()
	abandoned := !op.Switched && node != op.From
	if abandoned {
		if err := r.Await(ctx, withdrawn); err != nil {
			return err
		}
		if err := r.discard(ctx, node); err != nil {
			return err
		}
	}
	if abandoned || op.Switched && node != op.To {
		if err := r.setAside(ctx, node, false); err != nil {
			return err
		}
	}
	return r.discard(ctx, node)
}

// withdrawn waits for the end of the tasks that were prepared for a failed operation. Until then, they may create empty volumes.
func withdrawn(v *store.View, op *store.VolumeOp) (string, error) {
	for t := range v.EachTaskOnNode(op.To) {
		if t.AheadOf == op.ID && !tasklife.Ended(t) && ready(v.Node(op.To)) {
			return "the prepared tasks to end", nil
		}
	}
	return "", nil
}

func (r *Run) discard(ctx context.Context, node string) error {
	kept, err := r.cfg.Disks.Discard(ctx, r.Op(), node)
	if err != nil || len(kept) == 0 {
		return err
	}
	return r.Update(ctx, func(_ *store.Tx, op *store.VolumeOp) error { addKept(op, node, kept, time.Time{}); return nil })
}

// staleOn returns the stale copies of an operation's volumes on a node.
func staleOn(v *store.View, op *store.VolumeOp, node string) (out []*store.Volume) {
	for _, name := range op.Volumes {
		if c := v.Volume(name, node); c != nil && c.Stale {
			out = append(out, c)
		}
	}
	return out
}

// setAside gives new names to the stale copies on a node. With expires, they get a time of removal, unless they have data that was not copied.
func (r *Run) setAside(ctx context.Context, node string, expires bool) error {
	var part store.VolumeOp
	r.cfg.Store.View(func(v *store.View) {
		part = *r.in(v)
		part.Volumes = nil
		for _, c := range staleOn(v, r.in(v), node) {
			part.Volumes = append(part.Volumes, c.Name)
		}
	})
	if len(part.Volumes) == 0 {
		return nil
	}
	aside, err := r.cfg.Disks.SetAside(ctx, &part, node)
	if err != nil {
		return err
	}
	return r.Update(ctx, func(tx *store.Tx, op *store.VolumeOp) error {
		var until time.Time
		if expires && !aside.Changed {
			until = time.Now().UTC().Add(volumes.SettingsOf(tx.View, op.Service).Keep)
		}
		addKept(op, node, aside.Kept, until)
		for _, c := range staleOn(tx.View, &part, node) {
			if !supersededOn(tx.View, op, c) {
				tx.Remove(c)
			}
		}
		return nil
	})
}

// supersededOn reports whether a later operation has to clean up a copy. The node may then have ignored the order of this one.
func supersededOn(v *store.View, op *store.VolumeOp, c *store.Volume) bool {
	return slices.ContainsFunc(v.VolumeOpsOn(c.Name), func(later *store.VolumeOp) bool {
		return later.CreatedAt.After(op.CreatedAt) && later.Installing && !later.Cleaned && slices.Contains(nodesOf(later), c.NodeID)
	})
}

// addKept records the volumes that a node has set aside.
func addKept(op *store.VolumeOp, node string, kept []store.KeptVolume, until time.Time) {
	for _, k := range kept {
		if !slices.ContainsFunc(op.Kept, func(o store.KeptVolume) bool { return o.Name == k.Name && o.NodeID == node }) {
			op.Kept = append(slices.Clip(op.Kept), store.KeptVolume{Name: k.Name, NodeID: node, Until: until})
		}
	}
}
