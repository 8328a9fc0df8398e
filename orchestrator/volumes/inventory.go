package volumes

import (
	"context"
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// A node may report this many volumes in a second, and all of them twice at once.
const volumesPerSecond, volumesBurst = 500, 2 * protocol.MaxVolumes

// reportDelay is how long after an operation a report from before its install may arrive.
const reportDelay = 3 * time.Second

const barrierTimeout = 2 * time.Second

// Inventory returns the handler of protocol.PathVolumes. It stores which volumes a node has. barrier waits until the store is up to date.
// announce gets the newest stamp of the only manager's volumes.
func Inventory(s *store.Store, p store.Proposer, barrier func(context.Context) error, announce func(time.Time)) http.HandlerFunc {
	limit, in := rpc.NewRateLimiter(volumesPerSecond, volumesBurst), inventory{s, p, newHistory(announce), newStampWriter(s, p)}
	return rpc.Handler(func(ctx context.Context, report protocol.VolumeReport) (reply protocol.VolumeReply, _ error) {
		node := rpc.Peer(ctx).NodeID
		if err := limit.Wait(ctx, node, max(len(report.Volumes), control.MaxBatch/10)); err != nil {
			return reply, err
		}
		limited, cancel := context.WithTimeout(ctx, barrierTimeout)
		defer cancel()
		return in.receive(ctx, node, report, barrier(limited) == nil) // a prune needs a reply even without a quorum
	})
}

type inventory struct {
	store    *store.Store
	proposer store.Proposer
	past     *history
	stamps   *stampWriter
}

// receive compares a report with the store, applies it and replies. current says whether the store is known to be up to date.
func (in inventory) receive(ctx context.Context, node string, report protocol.VolumeReport, current bool) (protocol.VolumeReply, error) {
	var reply protocol.VolumeReply
	s, p, past, compared := in.store, in.proposer, in.past, false
	if err := store.Transact(ctx, s, p, func(tx *store.Tx) error { compared = past.compare(tx, node, report); return nil }); err != nil {
		return reply, err
	}
	if current {
		in.stamps.write(ctx, node, report)
	}
	var recorded []string
	s.View(func(v *store.View) {
		recorded = slices.DeleteFunc(slices.Clone(report.Removed), func(name string) bool { return v.Volume(name, node) == nil })
	})
	for more := true; more; {
		err := store.Transact(ctx, s, p, func(tx *store.Tx) error {
			// A manager that still replays its log has had nothing to compare with, and a copy with a record is never compared again.
			if !current && past.hasForgotten(tx.View, node, report) {
				return errdefs.ErrUnavailable.WithMessage("the manager is not up to date, and does not know all volumes of this node")
			}
			applyReport(tx, node, report)
			more = tx.Len() >= control.MaxBatch
			return nil
		})
		if err != nil {
			return reply, err
		}
	}
	s.View(func(v *store.View) {
		reply = replyTo(v, node, report)
		reply.Undecided = !current || !compared
		if current {
			past.answer(v, node, report, &reply)
		}
		reply.Forgotten = slices.DeleteFunc(recorded, func(name string) bool { return v.Volume(name, node) != nil })
	})
	return reply, nil
}

func byName(report protocol.VolumeReport) map[string]*protocol.Volume {
	out := make(map[string]*protocol.Volume, len(report.Volumes))
	for _, v := range report.Volumes {
		out[v.Name] = &v
	}
	return out
}

// applyReport makes the stored volumes of a node match those that it has, until the batch is full.
func applyReport(tx *store.Tx, nodeID string, report protocol.VolumeReport) {
	n := tx.Node(nodeID)
	if n == nil {
		return
	}
	found := byName(report)
	for name, v := range found {
		if c := tx.Volume(name, nodeID); c != nil && c.Remote && v.MayBeShare { // it was used as a share before an upgrade
			v.Remote, v.Share = true, true
		}
		if tx.Volume(name, nodeID) == nil && tx.Len() < control.MaxBatch {
			c := newCopy(name, n, v.Mark)
			// The container of a task that is prepared ahead of its data creates an empty volume.
			c.Remote, c.Share, c.Options, c.Stale = v.Remote, v.Share, v.Options, arrives(tx.View, name, nodeID)
			c.Blank = v.Empty && onlyRead(tx.View, name, nodeID)
			if c.Mark != "" {
				c.Written, c.Forgotten = v.Written, !v.Written.IsZero()
			}
			tx.Create(c)
		}
	}
	for _, c := range tx.VolumesOnNode(nodeID) {
		switch next := reconcile(tx.View, *c, found[c.Name], report); {
		case tx.Len() >= control.MaxBatch:
			return
		case next == nil:
			tx.Remove(c)
		case !reflect.DeepEqual(c, next):
			tx.Update(next)
		}
	}
}

// onlyRead reports whether tasks on a node mount a volume, and none of them writes to it.
func onlyRead(v *store.View, name, nodeID string) bool {
	users := Users(v, nodeID, []string{name})
	return len(users) > 0 && !slices.ContainsFunc(users, func(t *store.Task) bool { return slices.Contains(Written(v, t), name) })
}

// reconcile returns the record of a copy after a report, or nil if the copy is forgotten. found is nil if no volume has its name.
func reconcile(v *store.View, c store.Volume, found *protocol.Volume, report protocol.VolumeReport) *store.Volume {
	_, removed := slices.BinarySearch(report.Removed, c.Name)
	switch {
	case found != nil && found.Remote && (c.Remote || overtaken(v, &c)):
		c.Mark = "" // a node does not look at such a volume for a report, because its server may hang
	case isCopy(&c, found) && behind(&c, found.Written) && irreplaceable(v, &c):
		if report.Seen.After(c.Written) { // otherwise the report may have been overtaken
			setOutdated(&c, found.Written)
		}
	case isCopy(&c, found):
		c.Mark, c.Missing, c.Replaced = found.Mark, false, false
		c.ReturnedTo, c.NewerOn = time.Time{}, ""
		setWritten(&c, found.Written)
	case reserved(v, &c) && (!removed || c.Stale || OpOn(v, c.Name, c.NodeID) != nil), !removed && overtaken(v, &c):
		return &c
	case !removed && irreplaceable(v, &c):
		c.Missing, c.Replaced, c.ReturnedTo = true, found != nil, time.Time{}
		return &c
	case found != nil:
		renew(&c, found.Mark)
	case !removed && misplaced(&c, report):
		return &c
	default:
		return nil
	}
	c.Blank = c.Blank && found.Empty
	c.Remote, c.Share, c.Options, c.Hostname = found.Remote, found.Share, found.Options, nodeName(v, c.NodeID)
	return &c
}

// isCopy reports whether a reported volume is the one that a record stands for. Without a mark, nothing proves that a missing one is back.
func isCopy(c *store.Volume, found *protocol.Volume) bool {
	return found != nil && c.Mark.Matches(found.Mark) && (c.Mark != "" || !c.Missing)
}

// overtaken reports whether a task may have created or marked a volume after its node listed them.
func overtaken(v *store.View, c *store.Volume) bool {
	return slices.ContainsFunc(ownersAt(v, c), func(t *store.Task) bool { return tasklife.Started(t) && !tasklife.Ended(t) })
}

// misplaced reports whether a copy has owners although its node has lost it or passed it on, as after "swarm restore" of an earlier state. Its
// record has to stay, or the tasks might start with an empty volume.
func misplaced(c *store.Volume, report protocol.VolumeReport) bool {
	_, moved := slices.BinarySearch(report.MovedAway, c.Name)
	return moved && len(c.Services) > 0
}

// reserved reports whether an operation needs the record of a copy, which its node may not have yet or any more.
func reserved(v *store.View, c *store.Volume) bool {
	return slices.ContainsFunc(v.VolumeOpsOn(c.Name), func(op *store.VolumeOp) bool {
		return op.To == c.NodeID && (!op.Ended() || op.Switched && time.Since(op.Since) < reportDelay) || c.Stale && touches(op, c.NodeID) && !op.Cleaned
	})
}

// replyTo returns the answer to a report that was applied.
func replyTo(v *store.View, nodeID string, report protocol.VolumeReport) (out protocol.VolumeReply) {
	found := byName(report)
	for _, c := range v.VolumesOnNode(nodeID) {
		has, owned := found[c.Name], len(c.Services) > 0 && !c.Remote
		installed := c.Origin != "" || has != nil && !has.Mark.InstalledAt().IsZero()
		// A copy without an owner may be the other half of a split volume, or be on a machine that has joined again.
		wanted := slices.ContainsFunc(v.VolumesNamed(c.Name), func(o *store.Volume) bool { return len(o.Services) > 0 })
		if wanted || installed || c.Forgotten || c.Released || c.Stale || OpOn(v, c.Name, nodeID) != nil {
			out.Protected = append(out.Protected, c.Name)
		}
		if c.Abandoned && len(c.Services) == 0 && !c.Released && has != nil && OpOn(v, c.Name, nodeID) == nil {
			out.Abandoned = append(out.Abandoned, c.Name)
		}
		if !owned {
			continue
		}
		if isCopy(c, has) && has.Mark == "" {
			out.Unmarked = append(out.Unmarked, c.Name)
		}
		out.Again = out.Again || !isCopy(c, has) || c.Mark == ""
	}
	return out
}
