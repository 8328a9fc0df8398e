package services_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/store"
)

// fakeLogs is the log reader of a node. It maps task IDs to lines.
type fakeLogs map[string][]logs.Line

func (f fakeLogs) Logs(_ context.Context, task string, o logs.Options, line func(logs.Line) error) error {
	if _, found := f[task]; !found {
		return errdefs.ErrNotFound.WithMessage("no container")
	}
	for _, l := range f[task] {
		if l.Time.Before(o.Since) || l.Stderr && !o.Stderr || !l.Stderr && !o.Stdout {
			continue
		}
		if err := line(l); err != nil {
			return err
		}
	}
	return nil
}

// createServiceWithLogs creates the service web with two tasks on node1, whose logs are lines.
func createServiceWithLogs(r *apitest.Rig, lines fakeLogs) {
	r.T.Helper()
	r.Do("POST", "/services/create", spectest.Web).Want(201, "")
	service := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil)).ID
	for i, id := range []string{"task1", "task2"} {
		o := &store.Task{SpecVersion: 1}
		o.ID, o.ServiceID, o.Slot, o.NodeID, o.DesiredState = id, service, i+1, "node1id", swarm.TaskStateRunning
		o.Status.State = swarm.TaskStateRunning
		r.Create(o)
	}
	mux := http.NewServeMux()
	logs.Register(mux, lines)
	logs.RegisterSearch(mux, func(ctx context.Context, q logs.Query, found func([]logs.Service) error, emit func(logs.Entry) error) error {
		return errors.Join(found(nil), logs.ReadMatches(ctx, lines, "task2", q.Options, func(l logs.Line) error {
			return emit(logs.Entry{Line: l, Origin: logs.Origin{Slot: 2}})
		}))
	})
	server := httptest.NewServer(mux)
	r.T.Cleanup(server.Close)
	r.Control.Tunnels = membertest.Tunnels{"node1id": server.Listener.Addr().String()}
}

func someLines() fakeLogs {
	at := func(second int) time.Time { return time.Date(2026, 5, 1, 12, 0, second, 5, time.UTC) }
	return fakeLogs{
		"task1": {{Time: at(1), Data: []byte("one\n")}, {Time: at(3), Stderr: true, Attrs: "tag=a", Data: []byte("three\n")}},
		"task2": {{Time: at(2), Data: []byte("two\n")}},
	}
}

func TestLogFormat(t *testing.T) {
	r := apitest.New(t)
	createServiceWithLogs(r, someLines())
	node := "com.docker.swarm.node.id=node1id,com.docker.swarm.service.id="
	service := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil)).ID
	for query, want := range map[string]string{
		"stdout=1":                         "\x01\x00\x00\x00\x00\x00\x00\x04one\n\x01\x00\x00\x00\x00\x00\x00\x04two\n",
		"stderr=1":                         "\x02\x00\x00\x00\x00\x00\x00\x06three\n",
		"stdout=1&since=1777636802":        "\x01\x00\x00\x00\x00\x00\x00\x04two\n",
		"stdout=1&since=1777636802.000001": "",
		"stderr=1&timestamps=1":            "\x02\x00\x00\x00\x00\x00\x00\x252026-05-01T12:00:03.000000005Z three\n",
		"stderr=1&details=1":               node + service + ",com.docker.swarm.task.id=task1,tag=a three\n",
	} {
		got := string(r.Do("GET", "/services/web/logs?"+query, nil).Want(200, "").Body)
		if strings.Contains(query, "details") && len(got) > 8 {
			got = got[8:]
		}
		if got != want {
			t.Errorf("%s:\n got %q\nwant %q", query, got, want)
		}
	}
	if got := string(r.Do("GET", "/tasks/task2/logs?stdout=1&stderr=1", nil).Want(200, "").Body); !strings.HasSuffix(got, "\x04two\n") || strings.Contains(got, "one") {
		t.Errorf("logs of a task: %q", got)
	}
}

func TestInvalidLogRequests(t *testing.T) {
	r := apitest.New(t)
	createServiceWithLogs(r, nil)
	r.Do("GET", "/services/web/logs", nil).Want(400, "choose at least one stream")
	r.Do("GET", "/services/web/logs?stdout=1&tail=x", nil).Want(400, "number of lines")
	r.Do("GET", "/services/web/logs?stdout=1&since=yesterday", nil).Want(400, "seconds since 1970")
	r.Do("GET", "/services/nope/logs?stdout=1", nil).Want(404, "service nope not found")
	r.Do("GET", "/tasks/nope/logs?stdout=1", nil).Want(404, "task nope not found")
}

func TestLogsOfAnUnreachableNode(t *testing.T) {
	r := apitest.New(t)
	createServiceWithLogs(r, someLines())
	r.Change(func(tx *store.Tx) error {
		task := *tx.Task("task2")
		task.NodeID = "node2id"
		tx.Update(&task)
		return nil
	})
	got := string(r.Do("GET", "/services/web/logs?stdout=1", nil).Want(200, "").Body)
	head, tail, ok := strings.Cut(got, "one\n\x03")
	if !ok || len(head) != 8 || !strings.Contains(tail, "incomplete: logs of task task2 on node ") || !strings.Contains(tail, "not connected to any manager") {
		t.Errorf("%q", got)
	}
}

func TestLogsWithOfficialClient(t *testing.T) {
	for name, binary := range apitest.Clients(t) {
		t.Run(name, func(t *testing.T) {
			c := apitest.NewCLI(t, binary)
			createServiceWithLogs(c.Rig, someLines())
			c.Want(0, "web.1.task1@|one|two|three", "service", "logs", "web")
			c.Want(0, "2026-05-01T12:00:03.000000005Z", "service", "logs", "-t", "web")
			if got := c.Run(0, "service", "logs", "--raw", "web"); !strings.Contains(got, "one\ntwo") {
				t.Errorf("%q", got)
			}
			c.Want(0, "two", "service", "logs", "task2")
			c.Change(func(tx *store.Tx) error {
				lost := *tx.Task("task2")
				lost.ID = "task3"
				tx.Create(&lost)
				return nil
			})
			c.Want(0, "one|two|three|meshd: logs of task task3 on node|the container is gone", "service", "logs", "web")
			c.Control.Tunnels = nil
			c.Want(1, "not connected to any manager", "service", "logs", "web")
		})
	}
}

func TestSearchLogs(t *testing.T) {
	r := apitest.New(t)
	createServiceWithLogs(r, someLines())
	got := string(r.Do("GET", "/mesh/logs?service=web&grep=^t&until=1777636803", nil).Want(200, "").Body)
	if strings.Count(got, `"Text"`) != 1 || !strings.Contains(got, `"Replica":"2","Text":"two"`) ||
		!strings.Contains(got, "node2id is not connected") {
		t.Errorf("got %s, want one line and an error about node2", got)
	}
	for query, want := range map[string]string{
		"service=": "name a stack", "stack=a&grep=(": "missing closing", "stack=a&until=x": "seconds since", "stack=a&since=2&until=1": "earlier", "stack=a&tail=x": "tail",
	} {
		r.Do("GET", "/mesh/logs?"+query, nil).Want(400, want)
	}
	r.Do("GET", "/mesh/logs?stack=a", nil).Want(404, "stack a not found")
	r.Do("GET", "/mesh/logs?stack=a&service=web", nil).Want(404, "service web not found")
}
