package services

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/orchestrator/store"
)

// nodes responds with the text that it returns, or with status 404 if that is empty.
type nodes func(*http.Request) string

func (n nodes) RoundTrip(r *http.Request) (*http.Response, error) {
	w, text := httptest.NewRecorder(), n(r)
	if text == "" {
		w.WriteHeader(http.StatusNotFound)
	}
	w.WriteString(text)
	return w.Result(), r.Context().Err()
}

// cluster has the idle nodes node1id and node2id, and the given ones. Each of those runs a task of web with the node's name as its ID.
func cluster(t *testing.T, names ...string) *store.Store {
	_, c := membertest.New(t)
	service := &store.Service{SpecVersion: 1}
	service.ID, service.Spec.Name = "webid", "web"
	c.Create(t, service)
	for i, name := range names {
		node, task := membertest.SwarmNode(name, name, swarm.NodeRoleWorker, swarm.NodeStateReady), membertest.RunningTask(service, i+1)
		task.ID, task.NodeID = name, name
		switch name {
		case "down":
			node.Status.State = swarm.NodeStateDown
		case "replaced":
			node.Status.State, task.DesiredState = swarm.NodeStateDown, swarm.TaskStateShutdown
		}
		c.Create(t, node, task)
	}
	return c.Store()
}

func TestSums(t *testing.T) {
	got := collectUsage(t.Context(), cluster(t, "a", "b"), nodes(func(r *http.Request) string {
		if tasks := r.URL.Query()["task"]; len(tasks) != 2 {
			t.Errorf("asked for the history of %v, want both tasks", tasks)
		}
		return map[string]string{
			"a":       `{"Tasks":{"a":{"CPU":1,"Memory":10,"CPULimit":2,"MemoryLimit":50},"b":{"CPU":99}},"History":{"CPU":[1],"Memory":[10]}}`,
			"b":       `{"Tasks":{"b":{"CPU":0.5,"Memory":20,"MemoryLimit":50}},"History":{"CPU":[2,0.5],"Memory":[5,20]}}`,
			"node1id": `{"History":{"CPU":[3,1,0],"Memory":[7,7,0]}}`, // the store has forgotten its task
		}[r.URL.Host]
	}), usage.Query{Service: "webid", History: true})
	want := []usage.Service{{
		ID: "webid", Name: "web", Running: 2, Measured: 2,
		Figures: usage.Figures{CPU: 1.5, Memory: 30, MemoryLimit: 100, History: usage.History{CPU: []float32{3, 3, 1.5}, Memory: []uint64{7, 12, 30}}},
		Tasks: []usage.Task{
			{ID: "a", Name: "web.1", Slot: 1, NodeID: "a", Node: "a", Figures: usage.Figures{CPU: 1, Memory: 10, CPULimit: 2, MemoryLimit: 50}},
			{ID: "b", Name: "web.2", Slot: 2, NodeID: "b", Node: "b", Figures: usage.Figures{CPU: 0.5, Memory: 20, MemoryLimit: 50}},
		},
	}}
	if diff := cmp.Diff(want, got.Services); diff != "" || got.Missing != nil {
		t.Error(diff, got.Missing)
	}
}

func TestPartialFigures(t *testing.T) {
	from := cluster(t, "down", "empty", "huge", "mute", "replaced", "restarted", "slow", "uneven")
	synctest.Test(t, func(t *testing.T) {
		got := collectUsage(t.Context(), from, nodes(func(r *http.Request) string {
			if r.URL.Host == "slow" {
				<-r.Context().Done()
			}
			return map[string]string{
				"empty": `{}`, "huge": `{"Tasks":{"huge":{"CPU":1e308}}}`, "uneven": `{"History":{"CPU":[1]}}`,
				"restarted": `{"Tasks":{"restarted":{"CPU":1}},"Interrupted":true}`,
			}[r.URL.Host]
		}), usage.Query{Service: "webid", History: true})
		want := []string{"is down", "web.2 has just exited", "invalid", "404", "is down", "restarted", "in time", "invalid"}
		if s := got.Services[0]; s.CPU != 1 || s.Measured != 1 || s.Running != 7 || len(got.Missing) != len(want) {
			t.Fatalf("got %+v, want 1 of 7 tasks and the reasons %q", got, want)
		}
		for i, m := range got.Missing {
			if !strings.Contains(m.Reason, want[i]) {
				t.Errorf("got %+v, want %q", m, want[i])
			}
		}
	})
}

func TestCurrentFiguresNeedOnlyNodesWithTasks(t *testing.T) {
	got := collectUsage(t.Context(), cluster(t, "a", "replaced"), nodes(func(r *http.Request) string {
		if r.URL.Host != "a" {
			t.Errorf("node %s was asked", r.URL.Host)
		}
		return `{"Tasks":{"a":{"Memory":1}}}`
	}), usage.Query{})
	if s := got.Services[0]; s.Memory != 1 || s.Running != 1 || s.Tasks != nil || got.Missing != nil {
		t.Errorf("got %+v, want only the complete sum of one task", got)
	}
}

func TestThousandNodes(t *testing.T) {
	var names []string
	for i := range 1000 {
		names = append(names, strconv.Itoa(i))
	}
	from := cluster(t, names...)
	for suffix, hanging := range map[string]int{"00": 9, "": 1000} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			got := collectUsage(t.Context(), from, nodes(func(r *http.Request) string {
				if r.URL.Query().Has("task") {
					t.Error("asked for the histories of too many tasks")
				}
				if strings.HasSuffix(r.URL.Host, suffix) {
					<-r.Context().Done()
					return ""
				}
				time.Sleep(300 * time.Millisecond)
				return fmt.Sprintf(`{"Tasks":{%q:{}}}`, r.URL.Host)
			}), usage.Query{Service: "webid", History: true})
			if n := got.Services[0].Measured; n != 1000-hanging || len(got.Missing) != hanging || time.Since(start) > askLimits.Total {
				t.Errorf("%d nodes hang: %d measured and %d missing after %v", hanging, n, len(got.Missing), time.Since(start))
			}
		})
	}
}
