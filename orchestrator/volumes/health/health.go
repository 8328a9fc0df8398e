// Package health finds the backups and the operations on volumes that need attention, for the list of problems and the metrics.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/backups/retention"
	"github.com/meshd/meshd/orchestrator/volumes/backups/schedule"
)

// Kind is a class of problems. Its values are labels of a metric.
type Kind string

// The kinds.
const (
	BackupDamaged     Kind = "backup_damaged"
	BackupFailed      Kind = "backup_failed"
	BackupOverdue     Kind = "backup_overdue"
	BackupShrunk      Kind = "backup_shrunk"
	CheckFailed       Kind = "check_failed"
	CheckOverdue      Kind = "check_overdue"
	PruneFailed       Kind = "prune_failed"
	RetentionStricter Kind = "retention_stricter"
	MoveFailed        Kind = "move_failed"
	OperationStuck    Kind = "operation_stuck"
)

const (
	// maxUnchecked is how long backups may go without their daily check.
	maxUnchecked = 3 * 24 * time.Hour
	// An operation counts as stuck after maxStopped in a phase in which its tasks do not serve, or after maxCopying in another.
	maxStopped, maxCopying = 5 * time.Minute, 24 * time.Hour
	// failedMoveShown is longer than the pause before the leader tries a move again.
	failedMoveShown = time.Hour
)

// Problem is something about a volume that needs attention.
type Problem struct {
	Kind Kind
	// Service is a name. It may be empty, or that of a removed service.
	Service string
	// Repository is the path of the backups that are affected, if any are.
	Repository   string
	Says, Advice string
	// Volume is a name. Nodes has the IDs of the nodes that the backup or the operation needs.
	Volume string
	Nodes  []string
}

// clock remembers the first deadline that has yet to pass.
type clock struct{ now, next time.Time }

func (c *clock) after(deadline time.Time) bool {
	if c.now.After(deadline) {
		return true
	}
	c.next = control.Earlier(c.next, deadline.Add(time.Nanosecond))
	return false
}

// Find returns all problems, sorted by kind.
func Find(v *store.View, now time.Time) []Problem {
	out, _ := FindUntil(v, now)
	return out
}

// FindUntil is like Find. It also returns when the result may change by itself, or zero if it cannot.
func FindUntil(v *store.View, now time.Time) (out []Problem, until time.Time) {
	c := &clock{now: now}
	for _, s := range schedule.Statuses(v, now) {
		t := Problem{BackupFailed, s.Service, s.Repository, s.Problem(), "remove the cause; to try at once: meshctl volume backup " + s.Volume, s.Volume, []string{s.NodeID}}
		c.after(s.Deadline)
		if s.Failed == "" {
			t.Kind = BackupOverdue
		}
		if t.Says != "" {
			out = append(out, t)
		}
	}
	for _, r := range v.Repositories() {
		if t := ofRepository(r, c); t.Kind != "" && schedule.HasTarget(v) {
			out = append(out, t)
		}
		if t := OfLoss(v, r); t.Kind != "" {
			out = append(out, t)
		}
	}
	for _, s := range v.Services() {
		for _, t := range schedule.Tightenings(v, s, now) {
			out = append(out, Problem{RetentionStricter, s.Spec.Name, t.Repository.Path, t.String(), t.Advice(v), t.Repository.Volume, nil})
			c.after(t.Due)
		}
	}
	for _, op := range v.VolumeOps() {
		if t := ofOperation(v, op, c); t.Kind != "" {
			out = append(out, t)
		}
	}
	slices.SortStableFunc(out, func(a, b Problem) int { return cmp.Compare(a.Kind, b.Kind) })
	return out, c.next
}

// OfLoss returns the problem with a volume that has shrunk, or zero if there is none. r may be nil.
func OfLoss(v *store.View, r *store.Repository) Problem {
	if r == nil || r.Current().Loss.After == "" {
		return Problem{}
	}
	loss := r.Current().Loss
	return Problem{BackupShrunk, r.Service, r.Path, retention.DescribeLoss(r.Volume, loss) + ", so none of its backups expire",
		fmt.Sprintf("if data is lost: meshctl volume restore --id %.8s %s; if not: meshctl volume accept --size %s", loss.Before, r.Volume, schedule.NameOf(v, r)), r.Volume, nil}
}

func ofRepository(r *store.Repository, c *clock) Problem {
	subject := "backups of volume " + r.Volume
	p := Problem{Service: r.Service, Volume: r.Volume, Repository: r.Path, Advice: "make sure that the leader reaches the target, then run: meshctl volume check " + r.Volume}
	switch {
	case r.Damaged:
		p.Kind, p.Says = BackupDamaged, subject+" are damaged: "+r.Check.Error
		p.Advice = fmt.Sprintf("examine the target's storage; a new backup repairs what it can: meshctl volume backup %s, then meshctl volume check %[1]s", r.Volume)
	case r.Check.Error != "":
		p.Kind, p.Says = CheckFailed, "the "+subject+" could not be checked: "+r.Check.Error
	case r.Newest.ID != "" && c.after(r.Check.At.Add(maxUnchecked)) && c.after(r.CreatedAt.Add(maxUnchecked)):
		p.Kind, p.Says = CheckOverdue, "the check of the "+subject+" is overdue"
	case r.Prune.Error != "":
		p.Kind, p.Says = PruneFailed, "old "+subject+" could not be removed: "+r.Prune.Error
		p.Advice = "make sure that the managers may delete files in the target, and that it has room"
	}
	return p
}

func ofOperation(v *store.View, op *store.VolumeOp, c *clock) Problem {
	subject := fmt.Sprintf("the %s of volume %s", op.Action, strings.Join(op.Volumes, ", "))
	p := Problem{Service: op.Service, Volume: strings.Join(op.Volumes, ", "), Nodes: []string{op.From, op.To}}
	switch {
	case !op.Ended() && c.after(op.Since.Add(maxCopying)), (op.Phase == store.OpHolding || op.Phase == store.OpStarting) && c.after(op.Since.Add(maxStopped)):
		p.Kind, p.Says = OperationStuck, fmt.Sprintf("%s has been in the phase %q since %s", subject, op.Phase, op.Since.UTC().Format(time.RFC3339))
		p.Advice = "meshctl volume operations shows what it waits for; to give it up: meshctl volume cancel " + op.ID
	case op.Action == store.MoveVolumes && op.Phase == store.OpFailed && stillWanted(v, op) &&
		(!c.after(op.Since.Add(failedMoveShown)) || retried(v, op)):
		p.Kind, p.Says, p.Advice = MoveFailed, subject+" has failed: "+op.Error, "remove the cause; meshd tries again"
	}
	return p
}

// retried reports whether another attempt at a failed move is under way.
func retried(v *store.View, op *store.VolumeOp) bool {
	next := volumes.OpOn(v, op.Volumes[0], op.From)
	return next != nil && next.Action == op.Action && next.CreatedAt.Sub(op.Since) < failedMoveShown
}

// stillWanted reports whether the leader has started a move by itself, the volumes have yet to leave, and no later move has ended. Users see
// the result of a move that they have asked for.
func stillWanted(v *store.View, op *store.VolumeOp) bool {
	n, c := v.Node(op.From), v.Volume(op.Volumes[0], op.From)
	if op.Cause == store.ByRequest || op.Cancel != "" || n == nil || c == nil || c.Stale {
		return false
	}
	if op.Cause == store.ByDrain && n.Spec.Availability != swarm.NodeAvailabilityDrain {
		return false
	}
	return !slices.ContainsFunc(v.VolumeOpsOn(c.Name), func(o *store.VolumeOp) bool {
		return o.Action == op.Action && o.From == op.From && o.Ended() && o.Since.After(op.Since)
	})
}
