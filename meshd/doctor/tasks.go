package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// How long the status of a task that waits on its node may stay the same.
const (
	// maxExplained applies if it has a reason, and maxSilent if it has none.
	maxExplained, maxSilent = 5 * time.Second, 3 * time.Minute
	// maxStopping is added to the grace period of the container that it waits for.
	maxStopping = 30 * time.Second
	// maxStarting is added to the time that the service gives its health check. Managers do not know the settings of the image.
	maxStarting = 10 * time.Minute
)

// StuckTask reports a task that has waited on its node for longer than is normal. The finding continues a sentence that names the task.
func StuckTask(v *store.View, t *store.Task, now time.Time) (f Finding, stuck bool) {
	n, s := v.Node(t.NodeID), v.Service(t.ServiceID)
	if !tasklife.Before(t.Status.State, swarm.TaskStateRunning) || !tasklife.Placed(t) || !tasklife.Wanted(t) || s == nil || !placement.Reached(n) {
		return f, false
	}
	reason, limit := tasklife.Problem(t.Status), maxExplained
	advice := "it starts by itself when that is resolved; on the node, journalctl -u meshd -u docker has the details"
	switch {
	case strings.HasPrefix(t.Status.Err, tasklife.Pulling), strings.HasPrefix(t.Status.Err, tasklife.AwaitsVolume),
		reason == "" && tasklife.In(t, tasklife.AheadOfData):
		return f, false // a pull that stalls fails, and operations have their own findings
	case tasklife.AwaitsStop(t.Status):
		limit = longestGrace(v, t) + maxStopping
		advice = "it starts by itself when the other container has stopped; on its node, find that with docker ps, and end it with docker kill"
	case strings.HasPrefix(reason, tasklife.AwaitsLease):
		limit = longestGrace(v, t) + fence.Expiry + maxStopping
	case reason != "":
	case t.Status.State == swarm.TaskStateReady && t.DesiredState == swarm.TaskStateReady:
		return f, false // the leader holds it back, as for a restart delay
	case t.Status.State == swarm.TaskStateStarting:
		reason, limit, advice = "it has not become healthy", maxStarting, "see what the program does: meshctl service logs "+s.Spec.Name
		if h := containerOf(v, t).Healthcheck; h != nil {
			limit += h.StartPeriod + time.Duration(h.Retries+1)*(h.Interval+h.Timeout)
		}
	default:
		reason, limit = fmt.Sprintf("it stays in the state %q, and the node gives no reason", t.Status.State), maxSilent
		advice = "on the node, check that docker ps responds, and read journalctl -u meshd -u docker"
	}
	return problem("tasks", advice, "waits on node %s: %s", n.Hostname(), reason), now.Sub(t.UpdatedAt) > limit
}

// longestGrace returns the longest grace period of a task and of those that it may wait for.
func longestGrace(v *store.View, t *store.Task) (longest time.Duration) {
	for _, o := range slices.Concat(v.TasksOfService(t.ServiceID), v.TasksOnNode(t.NodeID)) {
		if grace := containerOf(v, o).StopGracePeriod; grace != nil && (o == t || !tasklife.Wanted(o) && !tasklife.Ended(o)) {
			longest = max(longest, *grace)
		}
	}
	return longest
}

func containerOf(v *store.View, t *store.Task) *swarm.ContainerSpec {
	return cmp.Or(cmp.Or(v.Spec(t.ServiceID, t.SpecVersion), &store.Spec{}).Template.ContainerSpec, &swarm.ContainerSpec{})
}
