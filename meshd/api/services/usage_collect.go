package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// maxTaskHistories is the number of tasks that get a history of their own in one report.
const maxTaskHistories = 50

var askLimits = rpc.Fanout{Parallel: 64, Each: 4 * time.Second, Total: 10 * time.Second}

// usageSource is a node to ask.
type usageSource struct {
	*store.Node
	// tasks are the selected tasks that may have a process there.
	tasks []*store.Task
	// expected reports whether the node is known to have figures.
	expected bool
}

// collection is a report in progress.
type collection struct {
	nodes    http.RoundTripper
	query    usage.Query
	sources  []usageSource
	services map[string]*usage.Service // by ID
	missing  []usage.Missing
}

// collectUsage returns the usage of services. Nodes that fail are listed in it. If q asks for the history and names no tasks, all tasks get
// theirs, unless there are more than maxTaskHistories.
func collectUsage(ctx context.Context, from *store.Store, nodes http.RoundTripper, q usage.Query) usage.Report {
	c := &collection{nodes: nodes, query: q, services: map[string]*usage.Service{}}
	from.View(c.plan)
	rpc.AskAll(ctx, c.sources, askLimits, c.fetch, func(i int, r usage.NodeReport, err error) { c.add(c.sources[i], r, err) })
	return c.result()
}

// plan selects the services, tasks and nodes. For a history, it selects all nodes, since the store forgets where old tasks ran.
func (c *collection) plan(v *store.View) {
	for _, s := range v.Services() {
		if c.query.Service == "" || c.query.Service == s.ID {
			c.services[s.ID] = &usage.Service{ID: s.ID, Name: s.Spec.Name}
		}
	}
	var others []usageSource
	var tasks []string
	for _, n := range v.Nodes() {
		s := usageSource{Node: n}
		for t := range v.EachTaskOnNode(n.ID) {
			switch {
			case c.services[t.ServiceID] == nil, tasklife.Before(t.Status.State, swarm.TaskStateStarting):
			case !tasklife.Ended(t) && (n.Status.State != swarm.NodeStateDown || tasklife.Before(t.DesiredState, swarm.TaskStateShutdown)):
				s.tasks, s.expected, tasks = append(s.tasks, t), true, append(tasks, t.ID)
			case c.query.History && time.Since(t.UpdatedAt) < usage.Span:
				s.expected = true
			}
		}
		if s.expected {
			c.sources = append(c.sources, s)
		} else if c.query.History {
			others = append(others, s)
		}
	}
	c.sources = append(c.sources, others...) // last, in case the time runs out
	if c.query.History && len(c.query.Tasks) == 0 && len(tasks) <= maxTaskHistories {
		c.query.Tasks = tasks
	}
}

// fetch returns the report of a node, or an error for users.
func (c *collection) fetch(ctx context.Context, s usageSource) (usage.NodeReport, error) {
	report, err := tunnel.Ask[usage.NodeReport](c.nodes, usage.NodePath+"?"+c.query.Encode())(ctx, s.Node)
	if err == nil && !validReport(report) {
		err = errors.New("the node sent invalid figures")
	}
	return report, err
}

// add adds the result of fetch. It ignores tasks that are not assigned to the node.
func (c *collection) add(from usageSource, report usage.NodeReport, err error) {
	for _, t := range from.tasks {
		s := c.services[t.ServiceID]
		f, measured := report.Tasks[t.ID]
		if !measured {
			if t.Status.State == swarm.TaskStateRunning && tasklife.Before(t.DesiredState, swarm.TaskStateShutdown) {
				s.Running++
				err = cmp.Or(err, fmt.Errorf("task %s has just exited, or its cgroup cannot be read", taskName(s, t)))
			}
			continue
		}
		addTask(s, f)
		if c.query.Service != "" {
			s.Tasks = append(s.Tasks, usage.Task{ID: t.ID, Name: taskName(s, t), Slot: t.Slot, NodeID: from.ID, Node: from.Hostname(), Figures: f})
		}
	}
	if s := c.services[c.query.Service]; s != nil {
		s.History = usage.History{CPU: addSamples(s.History.CPU, report.History.CPU), Memory: addSamples(s.History.Memory, report.History.Memory)}
	}
	if report.Interrupted {
		err = cmp.Or(err, errors.New("meshd has restarted there, and has no history from before"))
	}
	if err != nil && (from.expected || report.Interrupted) {
		c.missing = append(c.missing, usage.Missing{NodeID: from.ID, Node: from.Hostname(), Reason: protocol.Truncate(err.Error(), protocol.MaxStatusText)})
	}
}

// taskName returns the name that docker service ps shows.
func taskName(s *usage.Service, t *store.Task) string {
	if t.Slot == 0 {
		return s.Name + "." + t.NodeID
	}
	return s.Name + "." + strconv.Itoa(t.Slot)
}

func (c *collection) result() usage.Report {
	out := usage.Report{Time: time.Now().UTC(), Step: int(usage.Step / time.Second), Services: []usage.Service{}, Missing: c.missing}
	for _, s := range c.services {
		slices.SortFunc(s.Tasks, func(a, b usage.Task) int {
			return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
		})
		out.Services = append(out.Services, *s)
	}
	slices.SortFunc(out.Services, func(a, b usage.Service) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(out.Missing, func(a, b usage.Missing) int { return cmp.Compare(a.Node, b.Node) })
	return out
}
