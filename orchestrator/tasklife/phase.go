package tasklife

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// Phase says how far a task is in replacing another one, or in being replaced. It is derived from the task and not stored. The
// scheduler begins Rebalancing, and package services makes all other transitions.
//
//	Standby ┄┄ a new task takes its place ┄┄┐
//	                                        ▼
//	AheadOfData ───── told to start ───┬─ Waiting
//	                                   ▼
//	┌─────────────────────────────► Active ─┬─ an emptier node has room ─────────► Rebalancing
//	│ after a second                   │    └─ an operation needs its volumes ───► Held
//	│                                  ▼ its node is down
//	Returning ◄── its node is back ── Unreachable ── a successor starts ─────────► GivenUp
//
// A task with no predecessor to take over from begins as Active. Any task can be shut down, and its phase then still shows why it never
// ran or had to leave.
//
// Phases are bits, because their causes are independent. For example, a successor with a stable IP whose volumes move is Waiting, Standby
// and AheadOfData at once. Use In to test for them.
type Phase uint8

const (
	// Waiting is a successor that is placed and prepared early, and has not been told to start.
	Waiting Phase = 1 << iota
	// Standby only shows whether another task can be replaced. It gets no addresses and never starts.
	Standby
	// AheadOfData is a successor on the node to which an operation brings its volumes. It has never run.
	AheadOfData
	// Rebalancing is replaced because another node has fewer tasks, or a pinned slot needs its room.
	Rebalancing
	// Held was stopped for an operation on its volumes.
	Held
	// Unreachable is on a node that is down. It keeps its desired state, because it may still run.
	Unreachable
	// Returning is on a node that has just come back, and that may yet report its end.
	Returning
	// GivenUp was shut down while it was Stranded.
	GivenUp

	// Active is in none of the other phases.
	Active Phase = 0
	// Stranded is on a node that was lost, but may continue. It gets connections only if it KeepsTraffic.
	Stranded = Unreachable | Returning
)

// PhaseOf returns the phase of a task.
func PhaseOf(t *store.Task) Phase {
	p := when(t.Replaces != "" && t.DesiredState == swarm.TaskStateReady, Waiting) |
		when(t.Standby, Standby) |
		when(t.AheadOf != "", AheadOfData) |
		when(t.MovesTo != "" || t.Displaced, Rebalancing) |
		when(t.HeldBy != "", Held)
	switch {
	case !t.Stranded:
		return p
	case !Before(t.DesiredState, swarm.TaskStateShutdown):
		return p | GivenUp
	case t.Returned.IsZero():
		return p | Unreachable
	}
	return p | Returning
}

func when(applies bool, p Phase) Phase {
	if applies {
		return p
	}
	return Active
}

// In reports whether a task is in one of the phases, which must not be Active.
func In(t *store.Task, phases Phase) bool { return PhaseOf(t)&phases != 0 }
