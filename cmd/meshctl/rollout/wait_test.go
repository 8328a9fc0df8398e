package rollout

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// scene is a service at one second of a test. The cluster's clock is far from the client's.
type scene struct {
	swarm.Service
	second       int
	current, old []swarm.Task
	err          error
}

// task adds a current task on n1. states is "desired/actual".
func (s *scene) task(id string, slot int, states, err string) *swarm.Task {
	desired, actual, _ := strings.Cut(states, "/")
	t := swarm.Task{ID: "id-" + id, Slot: slot, NodeID: "n1", DesiredState: swarm.TaskState(desired)}
	t.CreatedAt = time.Unix(int64(len(s.current)), 0)
	t.Status = swarm.TaskStatus{State: swarm.TaskState(actual), Err: err, ContainerStatus: &swarm.ContainerStatus{ContainerID: id}}
	s.current = append(s.current, t)
	return &s.current[len(s.current)-1]
}

// until returns a before the given second, and b from then on.
func (s *scene) until(second int, a, b string) string {
	if s.second < second {
		return a
	}
	return b
}

// outdate turns all tasks so far into tasks of another version.
func (s *scene) outdate() { s.old, s.current = s.current, nil }

func (s *scene) status(state, message string) {
	s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateState(state), Message: message}
}

// crashes lets a task end every five seconds, until one runs at the given second.
func (s *scene) crashes(until int, state string) {
	n := min(s.second, until) / 5
	for i := range n {
		s.task(fmt.Sprint(i), 1, "shutdown/"+state, "exit 3")
	}
	s.task(fmt.Sprint(n), 1, s.until(until, "ready/ready", up), "")
}

func (s *scene) restart() *swarm.RestartPolicy { return s.Spec.TaskTemplate.RestartPolicy }
func (s *scene) global()                       { s.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} }

func (s *scene) job() {
	s.Spec.Mode, s.JobStatus = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}, &swarm.JobStatus{}
}

const (
	up    = "running/running"
	never = 1 << 20
)

// scripted is an API in virtual time, for waits that are too long for test/suites/e2e.
type scripted struct {
	began    time.Time
	services map[string]func(*scene)
}

func (a scripted) scene(id string) scene {
	s := scene{second: int(time.Since(a.began).Seconds())}
	s.Spec.Name, s.Spec.Mode.Replicated = id, &swarm.ReplicatedService{}
	s.Spec.TaskTemplate = swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "app:1@sha256:0"}, RestartPolicy: &swarm.RestartPolicy{}}
	a.services[id](&s)
	return s
}

func (scripted) NodeList(context.Context, client.NodeListOptions) (out client.NodeListResult, _ error) {
	for _, id := range []string{"n1", "n2", "paused", "down"} {
		out.Items = append(out.Items, swarm.Node{ID: id, Description: swarm.NodeDescription{Hostname: id}, Status: swarm.NodeStatus{State: "ready"}})
	}
	out.Items[2].Spec.Availability, out.Items[3].Status.State = "pause", "down"
	return out, nil
}

func (a scripted) ServiceInspect(_ context.Context, id string, _ client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	s := a.scene(id)
	return client.ServiceInspectResult{Service: s.Service}, s.err
}

func (a scripted) TaskList(_ context.Context, o client.TaskListOptions) (out client.TaskListResult, _ error) {
	for id := range o.Filters["service"] {
		s := a.scene(id)
		if out.Items = s.current; o.Filters["_up-to-date"] == nil {
			out.Items = slices.Concat(s.old, s.current)
		}
	}
	return out, nil
}

func (scripted) TaskLogs(_ context.Context, id string, _ client.TaskLogsOptions) (client.TaskLogsResult, error) {
	line := "log of " + id + "\n"
	return io.NopCloser(bytes.NewReader(append(binary.BigEndian.AppendUint32([]byte{2, 0, 0, 0}, uint32(len(line))), line...))), nil
}

func TestWait(t *testing.T) {
	slowDatabase := func(s *scene) { s.task("db", 1, s.until(120, "running/starting", up), "") }
	lateNode := func(s *scene) {
		s.status("completed", "")
		s.task("a", 1, s.until(90, "running/pending", up), "no suitable node")
	}
	for name, c := range map[string]struct {
		web, db       func(*scene)
		rollback      bool
		timeout, ends int // seconds
		fails, prints string
	}{
		"starts": {ends: 7, prints: "web converged: 1 of 1", web: func(s *scene) { s.task("a", 1, s.until(2, "running/starting", up), "") }},
		"fails requests": {ends: 5, prints: "warning service web: 9 of 20", web: func(s *scene) {
			s.task("a", 1, up, "")
			s.status(s.until(5, "updating", "completed"), s.until(5, "", "update completed; warning: 9 of 20"))
		}},
		"few requests": {ends: 5, prints: "running; too few requests", web: func(s *scene) {
			s.task("a", 1, up, "")
			s.status(s.until(5, "updating", "completed"), "update completed; too few requests to compare the versions")
		}},
		"asleep": {prints: "1 of 1 tasks sleeping", web: func(s *scene) {
			s.task("a", 1, "shutdown/failed", "")
			s.task("b", 1, "ready/ready", "").Status.Message = "sleeping"
		}},
		"unchanged": {web: func(s *scene) {
			s.UpdatedAt = s.task("a", 1, up, "").UpdatedAt.Add(time.Hour)
			s.task("withdrawn", 1, "shutdown/shutdown", "")
		}},
		"crashes twice":     {ends: 15, web: func(s *scene) { s.crashes(10, "failed") }},
		"crash loop":        {ends: 35, fails: "exit 3\nLast lines of the log of task id-6:\n  | log of id-6", web: func(s *scene) { s.crashes(never, "failed") }},
		"exits in a loop":   {ends: 35, fails: "restart condition", web: func(s *scene) { s.crashes(never, "complete") }},
		"no history":        {ends: 35, fails: "gave up", web: func(s *scene) { s.task(fmt.Sprint(s.second/5), 1, "ready/ready", "") }},
		"slow database":     {ends: 135, db: slowDatabase, web: func(s *scene) { s.crashes(130, "failed") }},
		"both crash":        {ends: 35, fails: "service db", db: func(s *scene) { s.crashes(never, "failed") }, web: func(s *scene) { s.crashes(never, "failed") }},
		"no node":           {ends: 60, fails: "is pending: no suitable node", web: lateNode},
		"node within limit": {timeout: 300, ends: 95, web: lateNode},
		"timeout":           {timeout: 9, ends: 9, fails: "timed out after 9s: 0 of 1 tasks running; task web.1 on n1 is starting\nLast lines", web: slowDatabase},
		"stalls":            {ends: 600, fails: "no progress", web: func(s *scene) { s.task("a", 1, "running/preparing", "") }},
		"local image":       {ends: 5, prints: "warning task web.1 on n1: " + tasklife.LocalImage, web: func(s *scene) { s.task("a", 1, up, tasklife.LocalImage) }},
		"removed":           {fails: "removed", web: func(s *scene) { s.err = errdefs.ErrNotFound }},
		"manager gone":      {ends: 120, fails: "unknown: refused", web: func(s *scene) { s.err = errors.New("refused") }},
		"overtaken at once": {fails: "another command", web: func(s *scene) { s.Spec.TaskTemplate.ContainerSpec.Image = "app:10" }},
		"overtaken": {ends: 3, fails: "another command", web: func(s *scene) {
			s.Spec.TaskTemplate.ContainerSpec.Env = []string{s.until(3, "A=1", "A=2")}
			s.task("a", 1, up, "")
		}},
		"scaled by its load": {ends: 5, web: func(s *scene) {
			s.Spec.Labels = map[string]string{"mesh.scale": "1..3"}
			s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(max(3-s.second, 1)))}
			s.task("a", 1, up, "")
		}},
		"election": {ends: 20, web: func(s *scene) {
			if s.task("a", 1, up, ""); s.second > 1 && s.second < 20 {
				s.err = errdefs.ErrUnavailable
			}
		}},
		"slow pull": {ends: 1005, web: func(s *scene) {
			s.task("a", 1, s.until(1000, "running/preparing", up), fmt.Sprint(tasklife.Pulling, s.second))
		}},
		"fails while others start": {ends: 125, fails: "service web", db: slowDatabase, web: func(s *scene) {
			s.restart().Condition = "none"
			s.task("a", 1, s.until(60, up, "shutdown/failed"), "")
		}},
		"attempts left": {ends: 95, web: func(s *scene) {
			s.restart().MaxAttempts = new(uint64(20))
			s.crashes(90, "failed")
		}},
		"no attempt left": {ends: 10, fails: "no further attempt", web: func(s *scene) {
			s.restart().MaxAttempts = new(uint64(1))
			s.task("a", 1, "shutdown/failed", "")
		}},
		"failed update is repeated": {ends: 35, web: func(s *scene) {
			s.restart().Condition = "none"
			if s.task("a", 1, "shutdown/rejected", ""); s.second > 0 {
				s.status(s.until(35, "updating", "completed"), "")
				s.UpdateStatus.StartedAt = new(time.Unix(1, 0))
			}
			if s.second >= 30 {
				s.task("b", 1, up, "")
			}
		}},
		"periodic": {prints: "1 of 1 tasks completed", web: func(s *scene) {
			s.restart().Delay = new(time.Hour)
			s.task("a", 1, "shutdown/complete", "")
			s.task("b", 1, "ready/ready", "")
		}},
		"rolled back": {ends: 20, fails: "log of id-bad", web: func(s *scene) {
			s.status(s.until(20, "rollback_started", "rollback_completed"), "update rolled back due to task id-bad")
			s.task("bad", 1, "shutdown/failed", "")
			s.outdate()
			s.task("a", 1, up, "")
		}},
		"requested rollback": {rollback: true, ends: 20, web: func(s *scene) {
			s.status(s.until(20, "rollback_started", "rollback_completed"), "")
			s.task("a", 1, up, "")
		}},
		"update continues for ever": {ends: 35, fails: "was rejected", web: func(s *scene) {
			s.status("updating", "")
			s.task("old", 1, up, "")
			s.outdate()
			s.crashes(never, "rejected")
		}},
		"scaled to zero": {ends: 8, web: func(s *scene) {
			s.Spec.Mode.Replicated.Replicas = new(uint64(0))
			s.task("a", 1, s.until(1, up, s.until(8, "remove/running", "remove/shutdown")), "")
			s.task("b", 2, "remove/running", "").NodeID = "down"
		}},
		"global": {ends: 25, prints: "converged: 2 of 2", web: func(s *scene) {
			s.global()
			if s.task("a", 0, up, ""); s.second >= 20 {
				s.task("b", 0, up, "").NodeID = "n2"
			}
		}},
		"global, old version stays": {ends: 64, fails: "on paused still runs another version", web: func(s *scene) {
			s.global()
			s.task("old", 0, up, "").NodeID = "paused"
			s.outdate()
			s.task("a", 0, up, "")
			s.task("b", 0, up, "").NodeID = "n2"
		}},
		"global without nodes": {ends: 60, fails: "no available node", web: func(s *scene) {
			s.global()
			s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==typo"}}
		}},
		"long hook that fails": {ends: 900, fails: "log of id-hook", web: func(s *scene) {
			s.task("hook", 0, s.until(900, "complete/running", "complete/failed"), "")
			s.outdate()
			s.status(s.until(900, "updating", "paused"), "waiting for pre-start step 1 of 1 (task id-hook)")
		}},
		"missing dependency": {ends: 60, fails: "to be created", web: func(s *scene) { s.status("updating", "waiting for service db to be created") }},
		"dependency in a crash loop": {ends: 44, fails: "that service has failed", db: func(s *scene) { s.crashes(never, "failed") }, web: func(s *scene) {
			s.status("updating", "waiting for service db to be healthy")
		}},
		"long migration": {ends: 905, prints: "db converged: 1 of 1 tasks completed", db: func(s *scene) {
			s.Spec.Labels = map[string]string{label.Once: "true"}
			s.task("db", 1, s.until(900, up, "shutdown/complete"), "")
		}, web: func(s *scene) {
			if s.second < 900 {
				s.status("updating", "waiting for service db to be completed")
			} else {
				s.task("a", 1, up, "")
			}
		}},
		"long second run of a job": {ends: 1000, web: func(s *scene) {
			s.job()
			s.JobStatus.JobIteration.Index = 1
			if s.task("a", 0, "complete/complete", ""); s.second > 0 {
				s.task("b", 0, s.until(1000, "complete/running", "complete/complete"), "").JobIteration = &swarm.Version{Index: 1}
			}
		}},
		"forced run of a scheduled job": {ends: 9, web: func(s *scene) {
			s.job()
			s.Spec.Labels, s.PreviousSpec, s.Spec.TaskTemplate.ForceUpdate = map[string]string{label.Schedule: "@daily"}, &swarm.ServiceSpec{}, 1
			s.task("a", 0, s.until(9, "complete/running", "complete/complete"), "")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				api := scripted{time.Now(), map[string]func(*scene){"web": c.web, "db": c.db}}
				changes := []Change{{ID: "web", Name: "web", Image: "app:1", Rollback: c.rollback}}
				if c.db != nil {
					changes = append(changes, Change{ID: "db", Name: "db"})
				}
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
				defer cancel()
				var out strings.Builder
				err := Waiter{
					API: api, Timeout: time.Duration(c.timeout) * time.Second,
					Progress: func(line string) { fmt.Fprintln(&out, line) }, Warn: func(line string) { fmt.Fprintln(&out, "warning", line) },
				}.Wait(ctx, changes)
				if (err != nil) != (c.fails != "") || !strings.Contains(fmt.Sprint(err), c.fails) {
					t.Errorf("error %v, want %q", err, c.fails)
				}
				if ends := int(time.Since(api.began).Seconds()); ends != c.ends {
					t.Errorf("ended after %d s, want %d s", ends, c.ends)
				}
				if c.prints != "" && strings.Count(out.String(), c.prints) != 1 {
					t.Errorf("printed %q, want %q once", &out, c.prints)
				}
			})
		})
	}
}

func TestQuote(t *testing.T) {
	want := "\n  | a\n  |     b\ufffd\n  | " + strings.Repeat("é", logLineRunes)
	if got := quote("a\r\n\tb\x9b\n" + strings.Repeat("é", 2*logLineRunes)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
