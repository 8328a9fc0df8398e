package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// An operation counts as stuck after maxStopped in a phase in which its tasks do not serve, or after maxCopying in another.
	maxStopped, maxCopying = 5 * time.Minute, 24 * time.Hour
	// failedMoveShown is longer than the pause before the leader tries a move again.
	failedMoveShown = time.Hour
)

// Failure is an operation or a backup that needs attention. It becomes a finding, and counts in a metric.
type Failure struct {
	// Reason is one of package catalog.
	Reason string
	// Service is a name. It may be empty, or that of a removed service.
	Service string
	// Repository is the path of the backups that are affected, if any are.
	Repository   string
	Says, Advice string
	// Volume is a name. Nodes has the IDs of the nodes that the backup or the operation needs.
	Volume string
	Nodes  []string
}

// Warn adds the failure to a case.
func (p Failure) Warn(c *check.Case) *check.Finding {
	c.Reads(store.KindService) // for the subject
	f := c.Warn(ownerOf(c.View, p.Service, p.Volume), check.TopicVolumes, p.Reason, p.Says, p.Advice)
	f.CausedBy = check.AnyDown(p.Nodes...)
	return f
}

// checkOperations reports the operations that are stuck or have failed.
func checkOperations(c *check.Case) {
	c.Reads(store.KindVolumeOp)
	if len(c.VolumeOps()) > 0 {
		c.Reads(store.KindNode, store.KindVolume)
	}
	for _, p := range failures(c) {
		f := p.Warn(c)
		f.Item, f.For = "operation", check.Transient
	}
	c.SanitizeAdvice()
}

// failures returns the operations that need attention, sorted by reason.
func failures(c *check.Case) (out []Failure) {
	for _, op := range c.VolumeOps() {
		if t := ofOperation(c.View, op, c); t.Reason != "" {
			out = append(out, t)
		}
	}
	slices.SortStableFunc(out, func(a, b Failure) int { return cmp.Compare(a.Reason, b.Reason) })
	return out
}

func ofOperation(v *store.View, op *store.VolumeOp, c *check.Case) Failure {
	subject := fmt.Sprintf("the %s of volume %s", op.Action, strings.Join(op.Volumes, ", "))
	p := Failure{Service: op.Service, Volume: strings.Join(op.Volumes, ", "), Nodes: []string{op.From, op.To}}
	switch {
	case !op.Ended() && c.Passed(op.Since.Add(maxCopying)),
		(op.Phase == store.OpHolding || op.Phase == store.OpStarting) && c.Passed(op.Since.Add(maxStopped)):
		p.Reason, p.Says = catalog.OperationStuck, fmt.Sprintf("%s has been in the phase %q since %s",
			subject, op.Phase, op.Since.UTC().Format(time.RFC3339))
		p.Advice = "meshctl volume operations shows what it waits for; to give it up: meshctl volume cancel " + op.ID
	case op.Action == store.MoveVolumes && op.Phase == store.OpFailed && stillWanted(v, op) &&
		(!c.Passed(op.Since.Add(failedMoveShown)) || retried(v, op)):
		p.Reason, p.Says, p.Advice = catalog.MoveFailed, subject+" has failed: "+op.Error, "remove the cause; meshd tries again"
	}
	return p
}

// retried reports whether another attempt at a failed move is under way.
func retried(v *store.View, op *store.VolumeOp) bool {
	next := volumes.OpOn(v, op.Volumes[0], op.From)
	return next != nil && next.Action == op.Action && next.CreatedAt.Sub(op.Since) < failedMoveShown
}

// stillWanted reports whether the leader has started a move by itself, the volumes have yet to leave, and no later move has ended. Users
// see the result of a move that they have asked for.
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
