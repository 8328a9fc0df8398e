package spec

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Users cannot lower a limit below the current use. Otherwise, they would notice the mistake only when the next change of a
// service or the next join fails. Lower limits that an earlier version of meshd accepted can stay.

// CheckSwarmLimits returns an error if next lowers a limit of the swarm below the current use.
func CheckSwarmLimits(v *store.View, next swarm.Spec) error {
	old, changed := v.Cluster(), *v.Cluster()
	changed.Spec = next
	nodes := v.NodeCount()
	if limit := limits.Nodes(&changed); limit < min(nodes, limits.Nodes(old)) {
		return tooLow(label.MaxNodes, limit, "the swarm has %d nodes, including those that are down; remove some with \"docker node rm\" first", nodes)
	}
	limit, tasks := limits.Tasks(&changed), 0
	if limit >= limits.Tasks(old) {
		return nil
	}
	for _, s := range v.Services() {
		tasks += services.Tasks(s.Spec.Mode, nodes)
	}
	if limit < tasks {
		return tooLow(label.MaxTasks, limit, "the services of the swarm request %d tasks; scale some down first", tasks)
	}
	return nil
}

// CheckNodeLimits returns an error if next lowers a limit of a node below the current use.
func CheckNodeLimits(v *store.View, n *store.Node, next swarm.NodeSpec) error {
	before, _ := protocol.AttachmentLimit(n.Spec.Labels) // the default if the label is invalid
	limit, err := protocol.AttachmentLimit(next.Labels)
	if err != nil || limit >= before {
		return err
	}
	attached := 0
	for _, t := range v.TasksOnNode(n.ID) {
		if t.Attached() {
			attached++
		}
	}
	if limit < attached {
		return tooLow(label.MaxAttachments, limit, "the node has %d containers on networks of the swarm besides its tasks; remove some first", attached)
	}
	return nil
}

// tooLow returns the error for a limit below the current use, which the text in usage describes.
func tooLow(label string, limit int, usage string, current int) error {
	return fault.Invalid("a limit of %d (%s) is below the current use: "+usage, limit, label, current)
}
