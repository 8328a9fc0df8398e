package backups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/snapshots"
	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// planRestore returns the operation that restores the result of chooseBackups.
func planRestore(v *store.View, q restoreQuery, group []target.Backup) (op *store.VolumeOp, err error) {
	op = &store.VolumeOp{
		ID: store.NewID(), Action: store.RestoreVolumes, Cause: store.ByRequest, To: q.To, Backups: map[string]store.VolumeBackup{},
		Phase: store.OpQueued, Since: time.Now().UTC(),
	}
	for _, b := range group {
		op.Backups[cmp.Or(q.As, b.Volume)], op.Bytes = b.VolumeBackup, op.Bytes+b.Size
	}
	op.Volumes = slices.Sorted(maps.Keys(op.Backups))
	b := group[0]
	if q.As == "" || q.As == b.Volume {
		op.From, op.Service = replaced(v, group, q.To)
	} else if taken := v.VolumesNamed(q.As); len(taken) > 0 {
		return nil, conflict("volume %s already exists on node %s: choose a new name", q.As, taken[0].Hostname)
	}
	if op.To, err = destination(v, *op, b); err != nil {
		return nil, err
	}
	if op.From == "" && slices.ContainsFunc(op.Volumes, func(name string) bool { return v.Volume(name, op.To) != nil }) {
		op.From = op.To
	}
	if rest := leftOut(v, op); len(rest) > 0 && op.From != op.To {
		return nil, conflict(`service %s also needs volume %s on node %s, which is not in this backup: restore on that node, or give the volume up with "meshctl volume release %[2]s"`,
			op.Service, rest[0], operations.Hostname(v, op.From))
	}
	return op, nil
}

// replaced returns the node whose copies a restore replaces, and the service that gets the data. Either may be empty.
func replaced(v *store.View, group []target.Backup, to string) (nodeID, service string) {
	b := group[0]
	var copies []*store.Volume
	for _, member := range group {
		copies = append(copies, slices.DeleteFunc(v.VolumesNamed(member.Volume), func(c *store.Volume) bool { return c.Stale || c.Released })...)
	}
	deployed := v.ServiceByName(b.Service) != nil
	switch own := slices.IndexFunc(copies, func(c *store.Volume) bool { return slices.Contains(c.Services, b.Service) }); {
	case b.Hostname != "" && b.Service != "" && !deployed: // each node has its own data, so nothing gets an owner
		return "", ""
	case own >= 0 && (b.Hostname == "" || volumes.SlotVolumes(v.ServiceByName(b.Service), b.Volume) != nil):
		return copies[own].NodeID, b.Service
	case deployed:
		return "", b.Service
	}
	// The data never had a service, or that may have a new name.
	for _, c := range copies {
		if c.Lineage() == b.Lineage || c.NodeID == to || to == "" && len(copies) == len(group) {
			return c.NodeID, cmp.Or(cmp.Or(c.Services...), b.Service)
		}
	}
	return "", b.Service
}

// destination returns the node that gets the data. Unless the user has chosen one, it prefers the node where the volume is or was.
func destination(v *store.View, op store.VolumeOp, b target.Backup) (string, error) {
	if op.To != "" {
		return place(v, op)
	}
	if op.To = op.From; !placement.Usable(v.Node(op.To)) {
		op.To = nodeNamed(v, b.Node)
	}
	_, sameName := op.Backups[b.Volume]
	fixed := sameName && b.Hostname != "" && b.Service != "" // any other node has data of its own
	if op.To == "" && fixed {
		return "", conflict("this is the data of node %s, which is not available: choose a node with --to", b.Hostname)
	}
	if id, err := place(v, op); err == nil || fixed {
		return id, err
	}
	op.To = ""
	return place(v, op)
}

// place is like scheduler.Destination, but ignores an operation that gives way to a restore.
func place(v *store.View, op store.VolumeOp) (string, error) {
	if other := inTheWay(v, &op); other != nil {
		op.ID = other.ID
	}
	return scheduler.Destination(v, &op)
}

// nodeNamed returns the ID of the node with a hostname that is neither down nor drained, or "" if there is none.
func nodeNamed(v *store.View, hostname string) string {
	for _, n := range v.Nodes() {
		if n.Hostname() == hostname && placement.Usable(n) && !n.HostnameTaken() {
			return n.ID
		}
	}
	return ""
}

// leftOut returns the volumes that belong to the same slot as those of a restore, but are not restored.
func leftOut(v *store.View, op *store.VolumeOp) (names []string) {
	s := v.ServiceByName(op.Service)
	for i := 0; s != nil && names == nil && i < len(op.Volumes); i++ {
		names = volumes.SlotVolumes(s, op.Volumes[i])
	}
	return slices.DeleteFunc(names, func(name string) bool {
		c := v.Volume(name, op.From)
		return slices.Contains(op.Volumes, name) || c == nil || !slices.Contains(c.Services, op.Service)
	})
}

// restoreEffects returns a sentence for each service that a restore stops, for each copy that it replaces, and for what it cancels.
func restoreEffects(v *store.View, op *store.VolumeOp) (out []string) {
	for _, id := range slices.Compact([]string{op.From, op.To}) {
		n, host := v.Node(id), operations.Hostname(v, id)
		for _, t := range volumes.Users(v, id, op.Volumes) {
			if s := v.Service(t.ServiceID); s != nil && placement.Reached(n) {
				if text := fmt.Sprintf("Service %s stops on node %s while the data is replaced.", s.Spec.Name, host); !slices.Contains(out, text) {
					out = append(out, text)
				}
			}
		}
		for _, name := range op.Volumes {
			switch c := v.Volume(name, id); {
			case c == nil:
			case c.Missing && !c.Replaced:
				out = append(out, fmt.Sprintf("Volume %s, which is missing on node %s, is given up.", name, host))
			case n == nil:
				out = append(out, fmt.Sprintf("Volume %s on the removed node %s is given up.", name, host))
			case !placement.Reached(n):
				out = append(out, fmt.Sprintf("Node %s is down. If it returns, its volume %s is kept under a new name, and is not used.", host, name))
			default:
				out = append(out, fmt.Sprintf("Volume %s on node %s is kept under a new name.", name, host))
			}
		}
	}
	if other := inTheWay(v, op); other != nil && other.Cause != store.BySchedule {
		out = append(out, fmt.Sprintf("The %s %s is canceled.", other.Action, other.ID))
	}
	return out
}

// restoreWarnings names the data that a restore leaves although a user may expect it to be replaced, and the signs of a wrong backup.
func restoreWarnings(v *store.View, op *store.VolumeOp) (out []string) {
	if text := volumes.ReplacingMember(v, op.Service, op.Volumes[0]); text != "" {
		out = append(out, text)
	}
	for _, name := range leftOut(v, op) {
		out = append(out, fmt.Sprintf("volume %s of the same task keeps its present data", name))
	}
	for _, c := range ownedElsewhere(v, op) {
		out = append(out, fmt.Sprintf("service %s keeps using its own volume %s on node %s", c.Services[0], c.Name, c.Hostname))
	}
	for _, name := range op.Volumes {
		b := op.Backups[name]
		if c := v.Volume(name, op.From); c != nil && (c.Missing || !placement.Reached(v.Node(c.NodeID))) {
			if how := volumes.OldCopyAdvice(v, c, b.Time); how != "" {
				out = append(out, fmt.Sprintf("there is newer data of volume %s than this backup: %s", name, how))
			}
			if c.Missing && op.To == op.From {
				out = append(out, fmt.Sprintf("if the disk of volume %s is only not mounted, mount it instead: it would later hide the restored data", name))
			}
		}
		if b.Loss.After != "" {
			out = append(out, "this backup may lack data: "+schedule.DescribeLoss(name, b.Loss))
		}
		if r := v.Repository(b.Repository); r != nil && r.Newest.Lineage != b.Lineage {
			out = append(out, fmt.Sprintf("the newest backup, %.8s, is of another volume with the name %s", r.Newest.ID, r.Volume))
		}
	}
	return append(out, undoneRestores(v, op)...)
}

// undoneRestores describes the restores of older backups since the chosen one was made. It may have the very damage that they repaired.
func undoneRestores(v *store.View, op *store.VolumeOp) (out []string) {
	name := op.Volumes[0]
	chosen := op.Backups[name]
	for _, earlier := range v.VolumeOpsOn(name) {
		b := earlier.Backups[name]
		if earlier.Switched && b.Repository == chosen.Repository && b.Time.Before(chosen.Time) && earlier.Since.After(chosen.Time) {
			out = append(out, fmt.Sprintf("after this backup was made, volume %s was restored to an older one: for that state, use --id %.8s", name, b.ID))
		}
	}
	return out
}

// ownedElsewhere returns the copies with an owner on nodes that a restore does not touch.
func ownedElsewhere(v *store.View, op *store.VolumeOp) (out []*store.Volume) {
	for _, name := range op.Volumes {
		out = append(out, v.VolumesNamed(name)...)
	}
	return slices.DeleteFunc(out, func(c *store.Volume) bool { return len(c.Services) == 0 || c.NodeID == op.From || c.NodeID == op.To })
}

// restoreAction returns the action for store.RestoreVolumes.
func (a actions) restoreAction() operations.Action {
	return operations.Action{Copy: a.restore, Ended: recordRestore, Finish: func(ctx context.Context, r *operations.Run) error { return r.Await(ctx, stillWanted) }}
}

func (a actions) restore(ctx context.Context, r *operations.Run) error {
	op, done := r.Op(), int64(0)
	for _, name := range op.Volumes {
		b := op.Backups[name]
		g, err := a.Target.Grant(ctx, b.Repository, op.To, target.Read)
		if err != nil {
			return err
		}
		volume := snapshots.Volume{Name: name, Repository: snapshots.Repository{URL: g.URL, Password: g.Password}, Snapshot: b.ID, Size: b.Size}
		err = snapshots.Restore(ctx, a.Disks, op.To, op.ID, volume, func(p disk.Progress) {
			r.Report(operations.Progress{Step: p.Step, Done: done + p.Done, Total: op.Bytes})
		})
		if g.Close(); err != nil {
			return withCause(err, g)
		}
		done += b.Size
	}
	return nil
}

// stillWanted returns an error if the service has started on a third node during a restore, so that it would not get the data.
func stillWanted(v *store.View, op *store.VolumeOp) (string, error) {
	for _, c := range ownedElsewhere(v, op) {
		if s := v.ServiceByName(op.Service); s != nil && slices.Contains(c.Services, op.Service) && volumes.SlotVolumes(s, c.Name) != nil {
			return "", fmt.Errorf("service %s has meanwhile started with another volume %s on node %s: repeat the restore", op.Service, c.Name, c.Hostname)
		}
	}
	return "", nil
}
