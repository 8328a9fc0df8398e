package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// firstRunning returns the oldest of the service's running tasks that match, on nodes that report, or nil.
func (sc *serviceCase) firstRunning(match func(*store.Task) bool) (first *store.Task) {
	for t := range sc.EachTaskOfService(sc.service.ID) {
		if t.Status.State != swarm.TaskStateRunning || !match(t) || !placement.Reached(sc.Node(t.NodeID)) {
			continue
		}
		if first == nil || cmp.Or(t.CreatedAt.Compare(first.CreatedAt), strings.Compare(t.ID, first.ID)) < 0 {
			first = t
		}
	}
	return first
}

// ailing reports a task that runs on although its health check fails.
func (sc *serviceCase) ailing() *check.Finding {
	t := sc.firstRunning(func(t *store.Task) bool {
		return tasklife.Wanted(t) && tasklife.Ailing(t) && sc.Passed(t.Status.Timestamp.Add(maxExplained))
	})
	if t == nil {
		return nil
	}
	const brief = " has unhealthy tasks"
	return &check.Finding{Brief: brief, Problem: store.Problem{
		Reason: catalog.Unhealthy, Severity: store.SeverityError, Task: t.ID,
		Cause:  brief + ": they are replaced one at a time, and serve while no task is healthy",
		Output: strings.Trim(strings.TrimPrefix(t.Status.Err, tasklife.LeftUnhealthy), ": "),
		Advice: fmt.Sprintf("check what the health check needs, such as a database; see `meshctl service logs %s`", sc.service.Spec.Name),
	}}
}

// unstopped reports a task that outlives its grace period.
func (sc *serviceCase) unstopped() *check.Finding {
	t := sc.firstRunning(func(t *store.Task) bool {
		told := !tasklife.Before(t.DesiredState, swarm.TaskStateShutdown) && t.DesiredState != swarm.TaskStateComplete
		return told && sc.Passed(latest(t.UpdatedAt, sc.Node(t.NodeID).UpdatedAt).Add(stopTime(sc.View, t)+maxStopping))
	})
	if t == nil {
		return nil
	}
	const brief = " cannot stop a task"
	node := sc.Node(t.NodeID)
	f := &check.Finding{Brief: brief, CausedBy: []string{check.NodeDown(node.ID), EngineSilent(node.ID)}, Problem: store.Problem{
		Reason: catalog.TaskUnstopped, Severity: store.SeverityError, Task: t.ID,
		Cause:  fmt.Sprintf("%s: %s still runs on node %s after its grace period", brief, tasklife.Name(sc.View, t), check.OfNode(node).Name),
		Advice: "on the node, read `journalctl -u meshd -u docker`, and check that its disks and network shares respond",
	}}
	if driver := blockingLogDriver(sc.View, t); driver != "" {
		f.Cause += "; its log driver " + driver + " blocks while the collector does not read"
		f.Advice = "let the collector read again, or end it so that its connections close. The log option mode=non-blocking prevents this"
	}
	return f
}

func latest(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// stopTime returns how long a task may take to stop. Only its node knows whether it is a database.
func stopTime(v *store.View, t *store.Task) time.Duration {
	grace := *cmp.Or(containerOf(v, t).StopGracePeriod, new(database.Grace))
	if seconds := stopped.Grace(t.Labels); seconds != nil {
		grace = time.Duration(*seconds) * time.Second
	}
	if t.Labels[label.Scale] != "" || t.MovesTo != "" {
		grace += elastic.ShrinkWait
	}
	return grace
}

// blockingLogDriver returns the name of a task's log driver if that waits for another program, or "".
func blockingLogDriver(v *store.View, t *store.Task) string {
	own := cmp.Or(v.Spec(t.ServiceID, t.SpecVersion), &store.Spec{}).Template.LogDriver
	d := cmp.Or(own, cmp.Or(v.Cluster(), &store.Cluster{}).Spec.TaskDefaults.LogDriver, &swarm.Driver{})
	if slices.Contains([]string{"json-file", "local", "none"}, d.Name) || d.Options["mode"] == "non-blocking" {
		return ""
	}
	return d.Name
}
