package meshd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Reload implements agent.Runner. The data of the task's secret says what goes wrong.
func (e *simEngine) Reload(_ context.Context, id string, t agent.Task, _ string) error {
	switch string(t.Secrets[0].Spec.Data) {
	case "unwritable":
		return errors.New("simulated failure")
	case "fatal":
		time.AfterFunc(2*time.Second, func() { e.Exit(t.Task.ID, agent.Exit{Code: 1}) })
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks[id] = t
	return nil
}

// filesCluster has the service "web" with three tasks and the secret "key", whose data is "one".
type filesCluster struct{ dataCluster }

func runFilesCluster(t *testing.T, labels map[string]string, test func(c filesCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := filesCluster{dataCluster{&user{simulation: newSimulation(t, 1, 1, 2)}}}
		defer c.close()
		var key swarm.SecretCreateResponse
		c.expect(http.StatusCreated, http.MethodPost, "/secrets/create", swarm.SecretSpec{Annotations: swarm.Annotations{Name: "key"}, Data: []byte("one")}, &key)
		c.create("web", func(s *swarm.ServiceSpec) {
			s.Labels, s.Mode.Replicated = labels, &swarm.ReplicatedService{Replicas: new(uint64(3))}
			s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionRollback}
			s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "image", Secrets: []*swarm.SecretReference{
				{SecretID: key.ID, SecretName: "key", File: &swarm.SecretReferenceFileTarget{Name: "key"}},
			}}
		})
		c.reaches("", "one one one")
		test(c)
	})
}

func (c filesCluster) set(data string) {
	c.Helper()
	c.expect(http.StatusOK, http.MethodPost, "/mesh/secrets/key/data", report.NewData{Data: []byte(data)}, nil)
}

// send sends the service back, as "docker service update" does.
func (c filesCluster) send(query string, replicas uint64) {
	c.Helper()
	var s swarm.Service
	c.expect(http.StatusOK, http.MethodGet, "/services/web", nil, &s)
	s.Spec.Mode.Replicated.Replicas = &replicas
	c.expect(http.StatusOK, http.MethodPost, fmt.Sprintf("/services/web/update?version=%d%s", s.Version.Index, query), s.Spec, nil)
}

// reaches waits for a state of the update and for the sorted data in the running containers. It returns their tasks.
func (c filesCluster) reaches(state swarm.UpdateState, want string) (tasks []string) {
	c.Helper()
	c.until("the tasks have "+want, func(v *store.View) error {
		if v.ServiceByName("web") == nil {
			return errors.New("the manager has not read its log yet")
		}
		var data []string
		tasks = nil
		for _, n := range c.nodes {
			for _, t := range n.engine.alive() {
				tasks, data = append(tasks, t.Task.ID), append(data, string(t.Secrets[0].Spec.Data))
			}
		}
		slices.Sort(data)
		if u := v.ServiceByName("web").UpdateStatus; strings.Join(data, " ") != want || state != "" && (u == nil || u.State != state) {
			return fmt.Errorf("they have %q, and the update is %+v", data, u)
		}
		return nil
	})
	return tasks
}

func (c filesCluster) wantKept(count int, before, after []string) {
	c.Helper()
	if kept := slices.DeleteFunc(slices.Clone(before), func(id string) bool { return !slices.Contains(after, id) }); len(kept) != count {
		c.Errorf("%d tasks were kept, want %d", len(kept), count)
	}
}

func TestNewDataReplacesTasks(t *testing.T) {
	runFilesCluster(t, nil, func(c filesCluster) {
		first := c.reaches("", "one one one")
		c.set("two")
		c.wantKept(0, first, c.reaches(swarm.UpdateStateCompleted, "two two two"))
		c.send("&rollback=previous", 3)
		c.reaches(swarm.UpdateStateRollbackCompleted, "one one one")
		c.send("", 2)
		c.reaches(swarm.UpdateStateCompleted, "one one")
		c.set("two")
		c.reaches(swarm.UpdateStateCompleted, "two two")
	})
}

func TestNewDataReloadsTasks(t *testing.T) {
	runFilesCluster(t, map[string]string{label.Reload: "SIGHUP"}, func(c filesCluster) {
		first := c.reaches("", "one one one")
		c.set("two")
		c.reaches(swarm.UpdateStateUpdating, "one one two")
		c.nodes[0].crash()
		c.nodes[0].start()
		c.reaches(swarm.UpdateStateUpdating, "one two two")
		c.wantKept(3, first, c.reaches(swarm.UpdateStateCompleted, "two two two"))
		c.send("&rollback=previous", 3)
		c.wantKept(3, first, c.reaches(swarm.UpdateStateRollbackCompleted, "one one one"))
		c.set("fatal")
		c.wantKept(2, first, c.reaches(swarm.UpdateStateRollbackCompleted, "one one one"))
		c.set("unwritable")
		last := c.reaches(swarm.UpdateStateCompleted, "unwritable unwritable unwritable")
		c.wantKept(0, first, last)
		c.forceUpdate("web")
		c.wantKept(0, last, c.reaches(swarm.UpdateStateCompleted, "unwritable unwritable unwritable"))
	})
}

func TestLeaderRollsOutNewDataAfterDeploy(t *testing.T) {
	runFilesCluster(t, map[string]string{store.StackLabel: "shop"}, func(c filesCluster) {
		c.change(func(tx *store.Tx) {
			tx.Create(&store.Deploy{ID: "d", Stack: "shop", Open: true})
			key := *tx.Secrets()[0]
			key.Spec.Data = []byte("two")
			tx.UpdatePayload(&key)
		})
		time.Sleep(8 * time.Second)
		c.reaches("", "one one one")
		c.change(func(tx *store.Tx) { tx.Remove(tx.Deploy("d")) })
		c.reaches(swarm.UpdateStateCompleted, "two two two")
		c.expect(http.StatusOK, http.MethodDelete, "/services/web", nil, nil)
		c.until("unused versions are removed", func(v *store.View) error {
			if left := len(v.EarlierContents()); left > 0 {
				return fmt.Errorf("%d are left", left)
			}
			return nil
		})
	})
}
