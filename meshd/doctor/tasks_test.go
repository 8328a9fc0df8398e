package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func TestStuckTask(t *testing.T) {
	const never, grace = 24 * time.Hour, 5 * time.Minute
	s, n, service, stop := store.New(), &store.Node{}, &store.Service{}, grace
	n.ID, n.Status.State, service.ID, service.Spec.Name = "n", swarm.NodeStateReady, "s", "db"
	old := &store.Task{}
	old.ID, old.NodeID, old.ServiceID, old.SpecVersion, old.Status.State, old.DesiredState = "old", "n", "s", 1, "running", "shutdown"
	storetest.Create(t, s, s.Local(), n, service, old,
		&store.Spec{ServiceID: "s", Number: 1, Template: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{StopGracePeriod: &stop}}})
	for _, c := range []struct {
		state, desired swarm.TaskState
		err            string
		after          time.Duration
	}{
		{"preparing", "running", "volume data is missing", maxExplained},
		{"preparing", "ready", "volume data is missing", maxExplained},
		{"ready", "running", tasklife.WaitingFor + "db.1.old to stop", grace + maxStopping},
		{"preparing", "running", "the container of removed task old " + tasklife.NotStopped, grace + maxStopping},
		{"assigned", "ready", "", maxSilent},
		{"ready", "running", tasklife.LocalImage, maxSilent},
		{"starting", "running", "", maxStarting},
		{"ready", "ready", "", never},
		{"preparing", "running", tasklife.Pulling, never},
		{"ready", "ready", tasklife.AwaitsVolume + "data", never},
		{"pending", "running", "no suitable node", never},
		{"preparing", "shutdown", "volume data is missing", never},
		{"running", "running", "", never},
	} {
		task := *old
		task.ID, task.SpecVersion, task.Status.State, task.DesiredState, task.Status.Err = "new", 2, c.state, c.desired, c.err
		s.View(func(v *store.View) {
			_, early := StuckTask(v, &task, task.UpdatedAt.Add(c.after))
			f, late := StuckTask(v, &task, task.UpdatedAt.Add(c.after+time.Second))
			if early || late != (c.after != never) || late && (f.Advice == "" || !strings.Contains(f.Says, tasklife.Problem(task.Status))) {
				t.Errorf("%+v: stuck at that time: %v, afterwards: %v, %+v", c, early, late, f)
			}
		})
	}
}
