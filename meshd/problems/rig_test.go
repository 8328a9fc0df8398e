package problems_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// rig is a store with the loop, in virtual time. It has the nodes n1 and n2, and the service web, whose only task runs on n1.
type rig struct {
	testing.TB
	store *store.Store
	stop  func()
	tasks int
	web   *store.Service
	first *store.Task
}

func withRig(t *testing.T, fn func(*rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.elect()
		defer func() { r.stop() }()
		r.after(time.Minute)
		fn(r)
	})
}

func newRig(t testing.TB) *rig {
	r := &rig{TB: t, store: store.New(), stop: func() {}}
	r.save(&store.Cluster{Level: store.Capability})
	r.node("n1", "ready")
	r.node("n2", "ready")
	r.web = r.service("web", 1)
	r.first = r.task(r.web, 1, "running", "")
	return r
}

// elect replaces the loop with that of a new leader.
func (r *rig) elect() {
	r.stop()
	ctx, cancel := context.WithCancel(r.Context())
	done := make(chan error)
	go func() {
		done <- problems.NewLoop(r.store, r.store.Local(), nil, apitest.Checks(), slog.New(slog.DiscardHandler)).Run(ctx)
	}()
	r.stop = func() { cancel(); <-done }
}

func (r *rig) save(objects ...store.Object) {
	storetest.Do(r, r.store, r.store.Local(), func(tx *store.Tx) {
		for _, o := range objects {
			tx.Save(o)
		}
	})
}

// change stores a changed copy of an object.
func change[T any, P interface {
	*T
	store.Object
}](r *rig, o P, fn func(P)) P {
	next := P(new(*o))
	fn(next)
	r.save(next)
	return next
}

func (r *rig) node(id string, state swarm.NodeState) *store.Node {
	n := &store.Node{}
	n.ID, n.Status.State, n.Spec.Role = id, state, swarm.NodeRoleWorker
	n.Description = store.WithVersion(swarm.NodeDescription{Hostname: id}, "1")
	r.save(n)
	return n
}

func (r *rig) service(name string, replicas uint64) *store.Service {
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name, s.Spec.Mode.Replicated = name, name, &swarm.ReplicatedService{Replicas: &replicas}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "nginx:1@sha256:12", Command: []string{"nope", "--password=x"}, StopGracePeriod: new(5 * time.Minute)}
	s.Spec.TaskTemplate.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 64 << 20}}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 80, TargetPort: 8000, PublishMode: "host"}}}
	r.save(s, &store.Spec{ServiceID: name, Number: 1, Template: s.Spec.TaskTemplate})
	return s
}

func (r *rig) task(s *store.Service, slot int, state swarm.TaskState, err string) *store.Task {
	r.tasks++
	t := &store.Task{SpecVersion: s.SpecVersion}
	t.ID, t.ServiceID, t.Slot, t.DesiredState, t.Status.State, t.Status.Err = fmt.Sprintf("t%06d", r.tasks), s.ID, slot, "running", state, err
	if state != "pending" {
		t.NodeID = "n1"
	}
	if s.JobStatus != nil {
		t.JobIteration = &s.JobStatus.JobIteration
	}
	r.save(t)
	return t
}

func (r *rig) end(t *store.Task, state swarm.TaskState, err string, exit int) {
	change(r, t, func(t *store.Task) {
		t.DesiredState, t.Status = "shutdown", swarm.TaskStatus{State: state, Err: err, ContainerStatus: &swarm.ContainerStatus{ContainerID: "c", ExitCode: exit}}
	})
}

// crash ends a task of web, and returns its running successor.
func (r *rig) crash(t *store.Task) *store.Task {
	r.end(t, "failed", "task: non-zero exit (3)", 3)
	return r.task(r.web, 1, "running", "")
}

func (r *rig) list() (out []*store.Problem) {
	r.store.View(func(v *store.View) {
		for _, p := range problems.Current(v) {
			if p.Severity != store.SeverityNote {
				out = append(out, p)
			}
		}
	})
	return out
}

// lists reports whether the list has a problem or a note with a reason.
func (r *rig) lists(reason string) (found bool) {
	r.store.View(func(v *store.View) {
		found = slices.ContainsFunc(problems.Current(v), func(p *store.Problem) bool { return p.Reason == reason })
	})
	return found
}

// after waits, and then wants one problem for each pattern. A pattern has parts of its texts, separated by "|". It returns the first problem.
func (r *rig) after(d time.Duration, patterns ...string) *store.Problem {
	r.Helper()
	time.Sleep(d)
	synctest.Wait()
	var got []string
	for _, p := range r.list() {
		got = append(got, fmt.Sprintf("%s %s: %s -> %s", p.Severity, p.Reason, problems.Summary(p), p.Advice))
	}
	if len(got) != len(patterns) {
		r.Fatalf("got %q, want %q", got, patterns)
	}
	for i, pattern := range patterns {
		for part := range strings.SplitSeq(pattern, "|") {
			if !strings.Contains(got[i], part) {
				r.Errorf("got %q, want %q in it", got[i], part)
			}
		}
	}
	return cmp.Or(r.list()...)
}
