package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// A drain or a constraint moves volumes. Their operation is created only when it can begin, because it keeps backups and restores away.

const (
	// movesPerNode limits the moves that leave a node at a time.
	movesPerNode = 2
	// movePoll is how often volumes are checked that cannot move yet. Any task that ends may make room for them.
	movePoll = 2 * time.Second
	// The pause after a failed move triples from minMoveRetry to maxMoveRetry.
	minMoveRetry, maxMoveRetry = 10 * time.Second, time.Hour
	// causeGone is the reason for which the scheduler cancels a move.
	causeGone = "the volume no longer has to leave its node"
)

// delay is why a volume does not begin to move.
type delay struct {
	reason string
	// passing is set if it only waits for its turn, or for one of the first retries.
	passing bool
}

// mover creates and cancels the moves that nobody has to ask for.
type mover struct {
	loop *Loop
	// due holds the time of the next check by node ID.
	due map[string]time.Time
	// homes holds the nodes on which each service has or had volumes, by its name.
	homes map[string]map[string]bool
	// delays holds the result of the last check, by node ID and volume.
	delays map[string]map[string]delay
}

func newMover(l *Loop, v *store.View) *mover {
	m := &mover{l, map[string]time.Time{}, map[string]map[string]bool{}, map[string]map[string]delay{}}
	for _, c := range v.Volumes() {
		m.observe(store.Event{New: c})
	}
	return m
}

// observe marks the nodes that a change concerns.
func (m *mover) observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Cluster:
		for id := range m.loop.nodes {
			m.due[id] = time.Time{}
		}
	case *store.Node:
		m.due[o.ID] = time.Time{}
	case *store.Service:
		for id := range m.homes[o.Spec.Name] {
			m.due[id] = time.Time{}
		}
	case *store.Volume:
		for _, owner := range o.Services {
			if m.homes[owner] == nil {
				m.homes[owner] = map[string]bool{}
			}
			m.homes[owner][o.NodeID], m.due[o.NodeID] = true, time.Time{}
		}
	case *store.VolumeOp:
		m.due[o.From] = time.Time{}
	}
}

// round checks the nodes that are due, and returns the time of the next check.
func (m *mover) round(ctx context.Context, now time.Time) (again time.Time, err error) {
	for _, id := range slices.Sorted(maps.Keys(m.due)) {
		if !m.due[id].After(now) {
			var delays map[string]delay
			err := store.Transact(ctx, m.loop.cfg.Store, m.loop.cfg.Proposer, func(tx *store.Tx) (err error) {
				delays, err = m.check(tx, id, now)
				return err
			})
			if err != nil {
				return now, err
			}
			m.loop.retryUnschedulable = m.loop.retryUnschedulable || !maps.Equal(delays, m.delays[id]) // the tasks show the reasons
			if m.delays[id], m.due[id] = delays, now.Add(movePoll); len(delays) == 0 {
				delete(m.delays, id)
				delete(m.due, id)
			}
		}
		again = control.Earlier(again, m.due[id])
	}
	return again, nil
}

// check creates or cancels at most one move from a node, whose event causes the next check. It returns why other volumes wait.
func (m *mover) check(tx *store.Tx, nodeID string, now time.Time) (map[string]delay, error) {
	delays := map[string]delay{}
	leaves := func(name string) bool { return volumes.Leaving(tx.View, tx.Volume(name, nodeID)) != "" }
	for _, c := range tx.VolumesOnNode(nodeID) {
		if op := volumes.OpOn(tx.View, c.Name, nodeID); cancellable(op) && op.From == nodeID && !slices.ContainsFunc(op.Volumes, leaves) {
			next := *op
			next.Cancel = causeGone
			tx.Update(&next)
			return m.delays[nodeID], nil
		}
		if !leaves(c.Name) {
			continue
		}
		op, why := m.plan(tx.View, c, now)
		if op != nil {
			return m.delays[nodeID], volumes.Create(tx, op)
		}
		delays[c.Name] = why
	}
	return delays, nil
}

// cancellable reports whether the scheduler has created an operation that has stopped no task yet. op may be nil.
func cancellable(op *store.VolumeOp) bool {
	return volumes.Relocates(op) && op.Phase != store.OpHolding && op.Cancel == "" && (op.Cause == store.ByDrain || op.Cause == store.ByConstraint)
}

// plan returns the operation for a copy that has to leave its node, or why there is none now.
func (m *mover) plan(v *store.View, c *store.Volume, now time.Time) (*store.VolumeOp, delay) {
	if n := v.Node(c.NodeID); !up(n) {
		return nil, delay{reason: "its node " + unavailable(n)}
	}
	if movesFrom(v, c.NodeID) >= movesPerNode {
		return nil, delay{"it waits for other volumes of its node", true}
	}
	op := &store.VolumeOp{ID: store.NewID(), Action: store.MoveVolumes, Cause: volumes.Leaving(v, c), From: c.NodeID, Phase: store.OpQueued, Since: now}
	op.Volumes, op.Service = volumes.Group(v, c)
	if why := hindrance(v, op); why != "" {
		return nil, delay{reason: why}
	}
	if why := turn(v, op, now); why != "" {
		return nil, delay{"it waits for " + why, true}
	}
	if member := volumes.Restarting(v, op); member != "" {
		return nil, delay{"it waits for " + member, true}
	}
	failed, retryAt := lastFailure(v, c)
	if retryAt.After(now) {
		reason := "the next attempt is at " + retryAt.UTC().Format("15:04:05 UTC") + ", and the last one failed: " + failed.Error
		return nil, delay{reason, retryAt.Sub(failed.Since) < time.Minute}
	}
	var why string
	if op.To, why = newSearch(m.loop, v, op).choose(failed.To); why != "" {
		return nil, delay{reason: why}
	}
	return op, delay{}
}

// movesFrom counts the moves that are copying from a node, or are about to.
func movesFrom(v *store.View, nodeID string) int {
	ops := map[*store.VolumeOp]bool{}
	for _, c := range v.VolumesOnNode(nodeID) {
		if op := volumes.OpOn(v, c.Name, nodeID); volumes.Relocates(op) && op.From == nodeID {
			ops[op] = true
		}
	}
	return len(ops)
}

// hindrance returns why the volumes of a move have to stay until a user changes something, or "".
func hindrance(v *store.View, op *store.VolumeOp) string {
	if err := volumes.CheckSource(v, op); err != nil {
		return err.Error()
	}
	for _, name := range op.Volumes {
		c := v.Volume(name, op.From)
		for _, owner := range c.Services {
			switch s := v.ServiceByName(owner); {
			case s == nil || volumes.SlotVolumes(s, name) == nil:
			case volumes.Unmoved(v, c) != "":
				return "it belongs with volume " + name + ", which stays because " + volumes.Unmoved(v, c)
			case op.Cause == store.ByConstraint && s.Hold == nil && s.UpdateStatus != nil && s.UpdateStatus.State == swarm.UpdateStatePaused:
				return "the update of service " + owner + " is paused"
			}
		}
	}
	return ""
}

// turn returns the operation that a move waits for, or "". Members of a service move one at a time, with the delay of its updates.
func turn(v *store.View, op *store.VolumeOp, now time.Time) string {
	for _, name := range op.Volumes {
		if other := volumes.OpOn(v, name, op.From); other != nil {
			return "the " + string(other.Action) + " of volume " + name
		}
	}
	var rest time.Duration
	if s := v.ServiceByName(op.Service); s != nil && s.Spec.UpdateConfig != nil {
		rest = s.Spec.UpdateConfig.Delay
	}
	for _, other := range v.VolumeOps() {
		if other.Service == op.Service && other.Action == store.MoveVolumes && (!other.Ended() || other.Phase == store.OpDone && now.Sub(other.Since) < rest) {
			return "the move of volume " + other.Volumes[0]
		}
	}
	return ""
}

// lastFailure returns the last move of a copy if that has failed, and when to try again. Both are zero otherwise.
func lastFailure(v *store.View, c *store.Volume) (failed store.VolumeOp, retryAt time.Time) {
	ops := slices.DeleteFunc(v.VolumeOpsOn(c.Name), func(op *store.VolumeOp) bool {
		return op.Action != store.MoveVolumes || op.From != c.NodeID || op.Phase != store.OpFailed || op.Cancel == causeGone || op.Cause == store.ByRequest
	})
	if len(ops) == 0 {
		return failed, retryAt
	}
	slices.SortFunc(ops, func(a, b *store.VolumeOp) int { return b.Since.Compare(a.Since) })
	pause := minMoveRetry
	// The history is too short to count the attempts. One from before a change of the node may belong to an earlier drain.
	if len(ops) > 1 && ops[0].CreatedAt.Sub(ops[1].Since) < 2*maxMoveRetry && ops[1].Since.After(v.Node(c.NodeID).UpdatedAt) {
		pause = min(max(pause, 3*ops[0].CreatedAt.Sub(ops[1].Since)), maxMoveRetry)
	}
	return *ops[0], ops[0].Since.Add(pause)
}

// Staying returns, by name, why the volumes that services own on a drained node cannot move. It leaves out those that move, or only
// wait for their turn.
func Staying(v *store.View, nodeID string) map[string]string {
	out, l := map[string]string{}, &Loop{}
	l.Reset(v)
	for _, c := range v.VolumesOnNode(nodeID) {
		switch why := volumes.Unmoved(v, c); {
		case len(c.Services) == 0, c.Remote, volumes.Relocates(volumes.OpOn(v, c.Name, nodeID)):
		case why != "":
			out[c.Name] = why
		case volumes.Leaving(v, c) != "":
			if op, why := l.mover.plan(v, c, time.Now()); op == nil && !why.passing {
				out[c.Name] = why.reason
			}
		}
	}
	return out
}
