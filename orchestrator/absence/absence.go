// Package absence decides which tasks must stay on a node whose machine is up while meshd is not running on it. [Take]
// computes the result for all such nodes.
//
// Such a node does not learn of new tasks, and drops their packets. A task that moves away from the node therefore
// cannot reach the tasks that remain there. If a task cannot move, such as a database with its volume, all tasks that
// share a network with it stay as well. The same applies in turn to the tasks that share a network with those.
//
// A task that does not serve requests need not stay, and keeps no other task on the node. A task of a global service
// keeps other tasks there only if no other node has a serving task of that service. Otherwise the tasks on the other
// nodes take its traffic, as soon as a task that shares a network with it leaves the node.
//
// If meshd is not running on several nodes, all their tasks stay. Otherwise the first node to return would stop its
// replaced tasks while the other nodes still call them.
package absence

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Survey is the result for all nodes without meshd.
type Survey struct {
	// kept has the IDs of the tasks that could move, but have to stay. The value is the task that pins one, or nil if it only stays
	// because several nodes lack meshd.
	kept map[string]*store.Task
	// anchors has, for each network with tasks that stay, the task that cannot move.
	anchors map[string]*store.Task
	// bypassed has the IDs of the tasks for which Bypasses is true.
	bypassed map[string]bool
}

// Take surveys the nodes that lack only their daemon.
func Take(v *store.View) Survey {
	s := Survey{kept: map[string]*store.Task{}, anchors: map[string]*store.Task{}, bypassed: map[string]bool{}}
	var movable, spare []*store.Task
	absent := absentNodes(v)
	for _, t := range runningTasks(v, absent) {
		switch {
		case isSpare(v, t):
			spare = append(spare, t)
		case tasklife.In(t, tasklife.Unreachable) && !t.Reachable: // it does not serve
		case cannotMove(v, t):
			s.pin(networksOf(v, t), t)
		default:
			movable = append(movable, t)
		}
	}
	s.keepNeighbours(v, movable)
	for _, t := range movable {
		if len(absent) > 1 && !s.Keeps(t) {
			s.kept[t.ID] = nil
		}
	}
	for _, t := range spare {
		s.bypassed[t.ID] = s.losesNeighbour(v, t)
	}
	return s
}

// keepNeighbours keeps the tasks that share a network with one that stays.
func (s Survey) keepNeighbours(v *store.View, movable []*store.Task) {
	for grown := true; grown; {
		grown = false
		for _, t := range movable {
			networks := networksOf(v, t)
			if anchor := s.anchorOn(networks); anchor != nil && !s.Keeps(t) {
				s.kept[t.ID], grown = anchor, true
				s.pin(networks, anchor)
			}
		}
	}
}

// losesNeighbour reports whether a replica on the node and on a network of t has or gets a successor.
func (s Survey) losesNeighbour(v *store.View, t *store.Task) bool {
	networks := networksOf(v, t)
	for other := range v.EachTaskOnNode(t.NodeID) {
		shared := slices.ContainsFunc(networksOf(v, other), func(id string) bool { return slices.Contains(networks, id) })
		if !shared || other.Slot == 0 || !tasklife.Serves(other) || s.Keeps(other) {
			continue
		}
		if tasklife.In(other, tasklife.GivenUp) || !cannotMove(v, other) {
			return true
		}
	}
	return false
}

// Keeps reports whether a task gets no successor, because requests between it and a node without meshd would then fail.
func (s Survey) Keeps(t *store.Task) bool {
	_, kept := s.kept[t.ID]
	return kept
}

// PinnedBy returns the task that cannot move and for which t stays, or nil if there is none.
func (s Survey) PinnedBy(t *store.Task) *store.Task { return s.kept[t.ID] }

// Bypasses reports whether a task of a global service must leave its traffic to those on other nodes. Its node would drop the requests of
// the successors of its neighbours.
func (s Survey) Bypasses(t *store.Task) bool { return s.bypassed[t.ID] }

func (s Survey) pin(networks []string, anchor *store.Task) {
	for _, id := range networks {
		if s.anchors[id] == nil {
			s.anchors[id] = anchor
		}
	}
}

// anchorOn returns the task because of which the tasks on one of the networks stay, or nil.
func (s Survey) anchorOn(networks []string) *store.Task {
	for _, id := range networks {
		if anchor := s.anchors[id]; anchor != nil {
			return anchor
		}
	}
	return nil
}

// absentNodes returns the nodes that lack only their daemon, and are not drained.
func absentNodes(v *store.View) (nodes []*store.Node) {
	for _, n := range v.Nodes() {
		if n.LacksOnlyDaemon() && n.Spec.Availability != swarm.NodeAvailabilityDrain {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// runningTasks returns the tasks that served when meshd last reported them. A job ends by itself, and a fenced task with its lease.
func runningTasks(v *store.View, nodes []*store.Node) (tasks []*store.Task) {
	for _, n := range nodes {
		for _, t := range v.TasksOnNode(n.ID) {
			if tasklife.Serves(t) && t.DesiredState == swarm.TaskStateRunning && !t.Fenced && !t.Hook() {
				tasks = append(tasks, t)
			}
		}
	}
	return tasks
}

// networksOf returns the IDs of the networks on which a task can talk to tasks of other nodes.
func networksOf(v *store.View, t *store.Task) (ids []string) {
	for _, a := range t.NetworksAttachments {
		if n := v.Network(a.Network.ID); n != nil && !n.Spec.Ingress && !n.NodeLocal() {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// isSpare reports whether t belongs to a global service whose tasks on nodes with meshd can do its work. They cannot if it is the primary,
// or has data of its own.
func isSpare(v *store.View, t *store.Task) bool {
	s := v.Service(t.ServiceID)
	if s == nil || s.Spec.Mode.Global == nil || s.Primary.Task == t.ID || volumes.HasData(v, t) {
		return false
	}
	for other := range v.EachTaskOfService(s.ID) {
		if tasklife.Serves(other) && tasklife.Wanted(other) && !other.Hook() && placement.Reached(v.Node(other.NodeID)) {
			return true
		}
	}
	return false
}

func cannotMove(v *store.View, t *store.Task) bool {
	s, spec := v.Service(t.ServiceID), v.Spec(t.ServiceID, t.SpecVersion)
	if s == nil || spec == nil {
		return t.Attached()
	}
	policy := spec.Template.RestartPolicy
	if s.Spec.Mode.Global != nil || s.Primary.Task == t.ID || policy != nil && policy.Condition == swarm.RestartPolicyConditionNone {
		return true
	}
	return volumes.HasData(v, t) || !isAllowedElsewhere(v, &spec.Template) || hasUnplacedSuccessor(v, t)
}

func isAllowedElsewhere(v *store.View, template *swarm.TaskSpec) bool {
	rules, err := placement.RulesOf(template)
	return err == nil && slices.ContainsFunc(v.Nodes(), func(n *store.Node) bool { return placement.Open(n) && rules.Allow(n) })
}

// hasUnplacedSuccessor reports whether the scheduler has found no other node, as for lack of memory.
func hasUnplacedSuccessor(v *store.View, t *store.Task) bool {
	for other := range v.EachTaskOfService(t.ServiceID) {
		if other.Slot == t.Slot && tasklife.Wanted(other) && other.Status.State == swarm.TaskStatePending && other.Status.Err != "" {
			return true
		}
	}
	return false
}

// Obstacle says which tasks the new tasks of a service cannot reach, or returns "".
func Obstacle(v *store.View, s *store.Service) string {
	survey := Take(v)
	for _, a := range s.Spec.TaskTemplate.Networks {
		if anchor := survey.anchors[a.Target]; anchor != nil {
			const text = "meshd is stopped on node %s, so new tasks of %s cannot reach the tasks there on network %s"
			return fmt.Sprintf(text, v.Node(anchor.NodeID).Hostname(), s.Spec.Name, v.Network(a.Target).Spec.Name)
		}
	}
	return ""
}

// Warnings returns the Obstacle of a service that has just been changed, if it needs new tasks.
func Warnings(v *store.View, s *store.Service) []string {
	obstacle := Obstacle(v, s)
	if obstacle == "" || !needsNewTasks(v, s) {
		return nil
	}
	return []string{obstacle + "; start meshd there first, or requests may fail"}
}

func needsNewTasks(v *store.View, s *store.Service) bool {
	var serving uint64
	for t := range v.EachTaskOfService(s.ID) {
		if tasklife.Serves(t) && t.DesiredState == swarm.TaskStateRunning && t.SpecVersion == s.SpecVersion {
			serving++
		}
	}
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		return serving < *r.Replicas
	}
	return serving == 0
}
