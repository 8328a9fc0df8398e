package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Destination returns the ID of the node for the volumes of a new operation, on which all their tasks can run. If op.To is set, it
// checks that node. Otherwise it chooses one.
func Destination(v *store.View, op *store.VolumeOp) (nodeID string, err error) {
	if op.Action == store.MoveVolumes {
		if err := volumes.CheckSource(v, op); err != nil {
			return "", err
		}
	}
	l := &Loop{}
	l.Reset(v)
	s, why := newSearch(l, v, op), ""
	if nodeID = op.To; nodeID == "" {
		nodeID, why = s.choose("")
	} else {
		why = s.obstacle(nodeID)
	}
	if why != "" {
		return "", errdefs.ErrConflict.WithMessage(why)
	}
	return nodeID, nil
}

// search finds a node for the volumes of an operation.
type search struct {
	loop  *Loop
	view  *store.View
	op    store.VolumeOp
	tasks []follower
}

// follower is a task that will have to run where the volumes are.
type follower struct {
	task *store.Task
	*requirements
}

func newSearch(l *Loop, v *store.View, op *store.VolumeOp) search {
	s, tasks := search{loop: l, view: v, op: *op}, volumes.Followers(v, op)
	l.notePolicies(v, tasks...)
	for i, t := range tasks {
		t.ID, t.DesiredState = "follower "+strconv.Itoa(i), swarm.TaskStateRunning
		of := v.Service(t.ServiceID)
		req, perSlot := l.requirements(versionOf(t)), slices.ContainsFunc(volumes.OwnedBy(of, &of.Active().TaskTemplate), volumes.PerSlot)
		inUse := func(o *store.Task) bool { return tasklife.Wanted(o) && (o.Slot == t.Slot || !perSlot) }
		if !slices.ContainsFunc(v.TasksOfService(t.ServiceID), inUse) { // it needs no room now
			req.reservation, req.ports, req.maxReplicas = swarm.Resources{}, nil, 0
		}
		s.tasks = append(s.tasks, follower{t, req})
	}
	return s
}

// obstacle returns why the volumes cannot go to a node, or "" if they can.
func (s search) obstacle(nodeID string) string {
	s.op.To = nodeID
	if err := cmp.Or(volumes.CheckTarget(s.view, &s.op), volumes.Conflict(s.view, &s.op)); err != nil {
		return err.Error()
	}
	n := s.loop.nodes[nodeID]
	switch {
	case !up(n.Node):
		return "node " + n.Hostname() + " " + unavailable(n.Node)
	case nodeID == s.op.From:
		return ""
	}
	for _, f := range s.tasks {
		if !f.fits(n) {
			return fmt.Sprintf("service %s cannot run on node %s: %s", f.serviceName(f.version.service), n.Hostname(), cmp.Or(shortList(f.reasons(n)), TooMany))
		}
		s.loop.assign(f.task, n, &group{requirements: f.requirements}) // the next one has to fit beside it
		defer s.loop.untrack(f.task.ID)
	}
	return ""
}

// choose returns the ID of the best node, or why there is none. After an attempt has failed on a node, the others take turns.
func (s search) choose(failedOn string) (nodeID, why string) {
	var fit []*node
	for _, id := range slices.Sorted(maps.Keys(s.loop.nodes)) {
		n := s.loop.nodes[id]
		if !placement.Open(n.Node) || placement.FullDisk(n.Node) != "" || id == s.op.From && s.op.Action == store.MoveVolumes {
			continue
		}
		switch obstacle := s.obstacle(id); {
		case obstacle == "" && id == s.op.From:
			return id, ""
		case obstacle == "":
			fit = append(fit, n)
		case why == "" || len(s.tasks) > 0 && s.tasks[0].rules.Allow(n.Node): // such a node is nearest to fitting
			why = obstacle
		}
	}
	switch {
	case len(fit) == 0 && why == "":
		return "", "no other node is available"
	case len(fit) == 0:
		return "", "no other node fits, for example: " + why
	case failedOn != "":
		return fit[max(0, slices.IndexFunc(fit, func(n *node) bool { return n.ID > failedOn }))].ID, ""
	}
	return s.best(fit).ID, ""
}

// best ranks nodes as for a task, unless some have or are getting less data.
func (s search) best(nodes []*node) *node {
	req := &requirements{}
	if len(s.tasks) > 0 {
		req = s.tasks[0].requirements
	}
	if len(req.preferences) == 0 {
		nodes = fewest(nodes, func(n *node) int { // slots that are not in use have no tasks to spread
			return len(slices.DeleteFunc(s.view.VolumesOnNode(n.ID), func(c *store.Volume) bool { return !slices.Contains(c.Services, s.op.Service) }))
		})
		arriving := map[string]int{}
		for _, op := range s.view.VolumeOps() {
			if volumes.Relocates(op) {
				arriving[op.To]++
			}
		}
		nodes = fewest(nodes, func(n *node) int { return arriving[n.ID] })
	}
	return newRanking(nodes, req, time.Now()).next(func(*node) {})
}

// fewest returns the nodes with the lowest count.
func fewest(nodes []*node, count func(*node) int) []*node {
	byCount := map[int][]*node{}
	for _, n := range nodes {
		c := count(n)
		byCount[c] = append(byCount[c], n)
	}
	return byCount[slices.Min(slices.Collect(maps.Keys(byCount)))]
}
