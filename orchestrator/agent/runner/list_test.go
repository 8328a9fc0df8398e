package runner

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestOutdatedList(t *testing.T) {
	for _, c := range []struct {
		listed, inspected string
		runs              bool
	}{
		{"running", "exited", false}, {"created", "running", true}, {"paused", "running", true}, {"running", "", true},
		{"removing", "removing", false}, {"running", "restarting", true}, {"running", "paused", true},
	} {
		r := onFakeEngine(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
			switch w.Header().Set("Api-Version", "1.47"); {
			case strings.HasSuffix(r.URL.Path, "/containers/json"):
				fmt.Fprintf(w, `[{"Id":"c","Names":["/db.1.t"],"Labels":{%q:"t"},"State":%q,"Mounts":[{"Type":"volume","Name":"data"}]}]`, netopt.Task, c.listed)
			case c.inspected != "":
				fmt.Fprintf(w, `{"State":{"Status":%q}}`, c.inspected)
			}
		})
		if list, err := r.List(t.Context()); len(list) != 1 || (list[0].State == agent.ContainerRunning) != c.runs {
			t.Errorf("%+v: List returns %+v, %v", c, list, err)
		}
		if users, err := r.VolumeUsers(t.Context(), "data", ""); len(users) != 1 || users[0].Running != c.runs || users[0].Paused != (c.inspected == "paused") {
			t.Errorf("%+v: VolumeUsers returns %+v, %v", c, users, err)
		}
		if r.MayRun(t.Context(), "c") != c.runs {
			t.Errorf("%+v: MayRun returns the opposite", c)
		}
	}
}

// docker commit copies the labels of a task's container into the image, and so into all containers
// of that image. meshd must neither mistake them for the task nor remove them.
func (f *fixture) testCopiedLabels(t *testing.T) {
	const image = "127.0.0.1:1/copy:1"
	task := f.run(t, runnertest.Task("copied1"))
	if _, err := f.engine.api.ContainerCommit(f.ctx, task, client.ContainerCommitOptions{Reference: image, NoPause: true}); err != nil {
		t.Fatal(err)
	}
	byHand, err := f.engine.api.ContainerCreate(f.ctx, client.ContainerCreateOptions{Name: "by-hand", Config: &container.Config{Image: image}})
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string) {
		t.Helper()
		list, err := f.List(f.ctx)
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, c := range list {
			if c.ID == byHand.ID {
				t.Errorf("%s: the container of the copied image was listed", what)
			}
			found = found || c == (agent.Container{ID: task, TaskID: "copied1", State: agent.ContainerRunning})
		}
		if !found {
			t.Errorf("%s: the task is not in %+v", what, list)
		}
		if id, err := f.Engine.FindContainer(f.ctx, "copied1"); id != task {
			t.Errorf("%s: logs of container %s, %v", what, id, err)
		}
	}
	check("with its own name")
	if _, err := f.engine.api.ContainerRename(f.ctx, task, client.ContainerRenameOptions{NewName: "renamed"}); err != nil {
		t.Fatal(err)
	}
	check("renamed")
}
