package dashboard

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func (h Health) String() string { return string(h.Level) + " " + h.Says }

// want waits for the next update, and compares the health of objects by their keys.
func (c *client) want(t *testing.T, health map[string]string) {
	t.Helper()
	time.Sleep(time.Second)
	c.catchUp()
	for k, want := range health {
		var got struct {
			Health `json:"health"`
			Level  Level
			Says   string
		}
		if err := json.Unmarshal(c.objects[k], &got); err != nil {
			t.Fatalf("%s: %v", k, err)
		}
		if got.Level != "" {
			got.Health = Health{got.Level, got.Says}
		}
		if got.Health.String() != want {
			t.Errorf("%s is %q, want %q", k, got.Health, want)
		}
	}
}

func TestHealthOfServices(t *testing.T) {
	updating := &Update{State: swarm.UpdateStateUpdating}
	for _, c := range []struct {
		service Service
		unseen  int
		problem Level
		want    string
	}{
		{Service{Wanted: 2, Running: 2}, 0, "", "ok running"},
		{Service{Wanted: 2, Running: 2}, 1, "", "ok running"},
		{Service{Wanted: 2, Running: 1}, 0, "", "busy starting"},
		{Service{Wanted: 2, Running: 1}, 1, "", "warning degraded"},
		{Service{Wanted: 1}, 1, "", "unknown unknown"},
		{Service{Wanted: 2, Running: 1, Update: updating}, 0, "", "busy updating"},
		{Service{Wanted: 2, Running: 1}, 0, LevelError, "error degraded"},
		{Service{Wanted: 2}, 0, LevelError, "error down"},
		{Service{Wanted: 1, Sleeping: true}, 0, "", "idle sleeping"},
		{Service{Wanted: 1, Sleeping: true}, 0, LevelWarning, "warning needs attention"},
		{Service{}, 0, "", "idle scaled to 0"},
		{Service{finite: true, Once: true}, 0, "", "idle waiting"},
		{Service{finite: true, Once: true, Completed: 1}, 0, "", "ok done"},
		{Service{finite: true, Wanted: 3, Running: 1, Completed: 2}, 0, "", "busy working"},
		{Service{finite: true, Wanted: 3, Completed: 3}, 0, "", "ok done"},
	} {
		if got := serviceHealth(c.service, c.unseen, c.problem); got.String() != c.want {
			t.Errorf("%+v is %q, want %q", c, got, c.want)
		}
	}
}

func TestDeadNodeShowsBeforeItsProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newSource(t, 2, 1, 2), &Live{}
		all, tasks := follow(t, l, s, Topic{}), follow(t, l, s, Topic{Service: "service0"})
		defer all.Close()
		defer tasks.Close()
		all.want(t, map[string]string{"headline": "ok Everything is all right", "stack/stack0": "ok running"})
		s.setNode("node1", func(n *store.Node) { n.Status.State = swarm.NodeStateDown })
		all.want(t, map[string]string{
			"headline": "warning host1 does not respond", "node/node1": "warning down", "service/service0": "warning degraded",
			"stack/stack0": "warning 1 service with problems",
		})
		tasks.want(t, map[string]string{"task/task0": "ok running", "task/task1": "unknown unknown"})
		lost := runningTask(1, 0, 2, 1)
		lost.DesiredState = swarm.TaskStateShutdown
		s.set(lost)
		tasks.want(t, map[string]string{"task/task1": "unknown lost"})
	})
}

func TestNothingIsKnownWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(t, 2, 1, 2)
		c := follow(t, &Live{}, s, Topic{})
		defer c.Close()
		synctest.Wait()
		s.leaderless.Store(true)
		c.want(t, map[string]string{
			"headline": "unknown The state of the cluster is unknown", "node/node1": "unknown unknown", "service/service0": "unknown unknown",
			"stack/stack0": "unknown unknown",
		})
		var cluster Cluster
		err := json.Unmarshal(c.objects[kindCluster], &cluster)
		if err != nil || time.Since(cluster.StaleSince).Truncate(time.Minute) != time.Minute {
			t.Errorf("stale since %v (%v), want a minute ago", cluster.StaleSince, err)
		}
		s.leaderless.Store(false)
		c.want(t, map[string]string{"headline": "ok Everything is all right", "service/service0": "ok running"})
	})
}

func TestHealthOfDrainedNodes(t *testing.T) {
	for want, remains := range map[string][]report.Remnant{
		"busy draining":     {{Leaving: true}, {}},
		"warning not empty": {{}},
		"idle drained":      {{Spare: true}, {Resting: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSource(t, 2, 1, 2)
			s.setNode("node1", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityDrain })
			c := follow(t, &Live{Remains: func(*store.View, *store.Node) []report.Remnant { return remains }}, s, Topic{})
			defer c.Close()
			c.want(t, map[string]string{"node/node1": want})
		})
	}
}

func TestHeadlineCountsProblems(t *testing.T) {
	for want, p := range map[string]Problem{
		"error 1 problem to look at": {Level: LevelError},
		"idle 1 silenced problem":    {Level: LevelError, Silenced: time.Now()},
		"ok Everything is all right": {Level: LevelNote},
	} {
		if got := new(summary).headline(map[string]Problem{"finding/a": p, "problem/cluster": p}); got.String() != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestStackIsAtRestOnlyIfNothingRuns(t *testing.T) {
	stopped, running := Health{LevelIdle, "scaled to 0"}, Health{LevelOK, "running"}
	for want, services := range map[Health][]Health{stopped: {stopped, done}, running: {stopped, done, running}, done: {done}} {
		if got := stackHealth(services); got != want {
			t.Errorf("%v: got %q, want %q", services, got, want)
		}
	}
}

func TestDrainedNodeThatIsDownWarnsOfItsData(t *testing.T) {
	for want, kind := range map[string]string{"warning down": report.RemnantVolume, "idle down": report.RemnantTask} {
		synctest.Test(t, func(t *testing.T) {
			s := newSource(t, 2, 1, 2)
			s.setNode("node1", func(n *store.Node) {
				n.Spec.Role, n.Spec.Availability, n.Status.State = swarm.NodeRoleWorker, swarm.NodeAvailabilityDrain, swarm.NodeStateDown
			})
			c := follow(t, &Live{Remains: func(*store.View, *store.Node) []report.Remnant { return []report.Remnant{{Kind: kind}} }}, s, Topic{})
			defer c.Close()
			c.want(t, map[string]string{"node/node1": want})
		})
	}
}
