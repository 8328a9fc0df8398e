package runner

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
)

// After a switch of its image store, an engine knows none of the containers that still run.
func TestContainersThatTheEngineHasLost(t *testing.T) {
	f := newFixture(t)
	codes := map[string]int{}
	for program, code := range map[string]int{"serve": 0, "stubborn": 137} {
		task := runnertest.Task(program, program)
		task.Task.Spec.ContainerSpec.StopGracePeriod = new(2 * time.Second)
		codes[f.run(t, task)] = code
	}
	next, err := New(Config{TaskDir: f.cfg.TaskDir, Socket: runnertest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/containers/") && !strings.HasSuffix(r.URL.Path, "/containers/json") {
			http.NotFound(w, r)
			return
		}
		io.WriteString(w, "[]")
	})})
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	list, err := next.List(f.ctx)
	if err != nil || len(list) != len(codes) {
		t.Fatalf("listed %v, %v; want both containers", list, err)
	}
	for _, c := range list {
		if c.State != agent.ContainerRunning || !next.MayRun(f.ctx, c.ID) {
			t.Errorf("task %s counts as ended while its process lives", c.TaskID)
		}
		if _, err := next.Wait(f.ctx, c.ID); err != nil || f.Lives(c.ID) {
			t.Fatalf("the process of task %s outlives Wait: %v", c.TaskID, err)
		}
		if exit, err := f.Wait(f.ctx, c.ID); err != nil || exit.Code != codes[c.ID] {
			t.Errorf("task %s ended with %+v, %v; want code %d", c.TaskID, exit, err, codes[c.ID])
		}
	}
}
