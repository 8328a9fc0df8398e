package dashboard

import (
	"fmt"
	"regexp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// clusterProblem returns the most important problem of the whole cluster, or nil.
func clusterProblem(c *store.Cluster, shown Cluster, nodes int) *Problem {
	if shown.Leader == "" { // without a leader, the counts in the store are stale
		found := doctor.Quorum(shown.Managers, 0, false)
		return &Problem{Level: LevelError, Message: "The managers have no leader, so nothing can be changed. What runs goes on.", Advice: sentence(found.Advice)}
	}
	found := doctor.Quorum(shown.Managers, shown.Reached, true)
	if found.Level == doctor.Problem {
		return fromFinding(found)
	}
	const few = 3 // cluster size that allows three managers
	if shown.Managers == 1 && nodes >= few {
		return &Problem{
			Level: LevelWarning, Message: "There is only one manager. If it fails, nothing can be changed until it is back.",
			Advice: "Make two more nodes managers: `docker node promote NODE NODE`",
		}
	}
	if says, advice := doctor.Nodes(nodes, limits.Nodes(c)); says != "" {
		return fromFinding(doctor.Finding{Says: says, Advice: advice})
	}
	for _, b := range c.Backups {
		if b.Last.Error != "" {
			return fromFinding(doctor.Backup(b.ID, b.Last.Error))
		}
	}
	return nil
}

func fromFinding(f doctor.Finding) *Problem {
	return &Problem{Level: LevelWarning, Message: sentence(f.Says), Advice: sentence(f.Advice)}
}

// plainName matches hostnames that are safe in shell commands. Nodes choose their own hostnames, and users paste the dashboard's
// advice into a shell.
var plainName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]*$`)

// nodeProblem returns what is wrong with a node, or nil. A drained manager is not a problem, since many clusters keep tasks off
// their managers.
func nodeProblem(n *store.Node) *Problem {
	name := n.Hostname()
	if !plainName.MatchString(name) {
		name = n.ID
	}
	p := &Problem{Since: n.UpdatedAt}
	switch availability := n.Spec.Availability; {
	case identity.IsConflict(n.Status.Message):
		f := doctor.Conflict(name, n.Status.Message)
		p.Level, p.Message, p.Advice = LevelError, f.Says, f.Advice
	case n.Status.State == swarm.NodeStateDown && n.Stopping:
		p.Level, p.Message, p.Advice = LevelWarning, "The machine was shut down.", "Start it again. If it is gone for good: "+removal(n, name)
	case n.Status.State == swarm.NodeStateDown:
		p.Level, p.Message = LevelError, "The node is down: the managers hear nothing from it."
		p.Advice = "Check that the machine runs and reaches the managers, and `systemctl status meshd` there. If it is gone for good: " + removal(n, name)
	case placement.FullDisk(n) != "":
		p = fromFinding(doctor.FullDisk(name, placement.FullDisk(n)))
		p.Since = n.UpdatedAt
	case n.Spec.Role == swarm.NodeRoleWorker && availability == swarm.NodeAvailabilityDrain:
		p.Level, p.Message, p.Advice = LevelWarning, "The node is drained: no tasks run on it.", activation(name)
	case n.Spec.Role == swarm.NodeRoleWorker && availability == swarm.NodeAvailabilityPause:
		p.Level, p.Message, p.Advice = LevelWarning, "The node is paused: it gets no new tasks.", activation(name)
	default:
		return nil
	}
	return p
}

func removal(n *store.Node, name string) string {
	if n.Spec.Role == swarm.NodeRoleManager {
		return fmt.Sprintf("`docker node demote %s`, then `docker node rm %s`", name, name)
	}
	return fmt.Sprintf("`docker node rm %s`", name)
}

func activation(name string) string {
	return fmt.Sprintf("When its maintenance is over: `docker node update --availability active %s`", name)
}
