package meshapi

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/report"
)

// taskList is an API with the tasks of one service.
type taskList []swarm.Task

func (l taskList) TaskList(context.Context, client.TaskListOptions) (client.TaskListResult, error) {
	return client.TaskListResult{Items: append([]swarm.Task(nil), l...)}, nil
}

func (taskList) Info(context.Context, client.InfoOptions) (client.SystemInfoResult, error) {
	return client.SystemInfoResult{}, nil
}

func TestNewestTask(t *testing.T) {
	task := func(id string, slot, age int) swarm.Task {
		return swarm.Task{ID: id, Slot: slot, Meta: swarm.Meta{CreatedAt: time.Unix(int64(1000-age), 0)}}
	}
	api := taskList{task("old", 2, 9), task("new", 2, 1), task("other", 1, 0)}
	for ref, want := range map[string]string{"web.2": "new", "web.1": "other", "web.3": "web.3", "old": "old", "web.2.old": "web.2.old"} {
		if got, err := NewestTask(t.Context(), api, ref); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", ref, got, err, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	const foreign = "Docker Engine's own socket"
	for _, c := range []struct {
		status     int
		body, text string
		class      error
	}{
		{http.StatusNotFound, `{"message":"no container x"}`, "no container x", errdefs.ErrNotFound},
		{http.StatusForbidden, `{"message":"needs the role admin"}`, "needs the role admin", errdefs.ErrPermissionDenied},
		{http.StatusNotImplemented, `{"message":"serves no HTTP"}`, "serves no HTTP", errdefs.ErrNotImplemented},
		{http.StatusNotFound, `{"message":"page not found"}`, foreign, errdefs.ErrNotImplemented},
		{http.StatusNotFound, "404 page not found", foreign, errdefs.ErrNotImplemented},
		{http.StatusForbidden, "<html>Forbidden</html>", foreign, errdefs.ErrNotImplemented},
		{http.StatusBadGateway, "", "502 Bad Gateway", errdefs.ErrUnknown},
	} {
		s := clitest.Daemon(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, c.body, c.status) })
		_, err := report.TracePacket.Do(t.Context(), New(s))
		if !errors.Is(errdefs.Resolve(err), c.class) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%d %s: got %v, want %q of class %q", c.status, c.body, err, c.text, c.class)
		}
	}
}
