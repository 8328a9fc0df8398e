package importer

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// failingAPI fails each inspection of a service, and counts them.
type failingAPI struct {
	client.APIClient
	calls int
}

var errNoLeader = errors.New("no leader")

func (f *failingAPI) ServiceInspect(context.Context, string, client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	f.calls++
	return client.ServiceInspectResult{}, errNoLeader
}

// A service that may still run in the new cluster must not start in the Docker swarm, where it would write to the same volume.
func TestRevertStartsOnlyWhatItRemoved(t *testing.T) {
	from, to := &failingAPI{}, &failingAPI{}
	err := Mover{From: from, To: to}.revert(t.Context(), []Service{{Old: service("db", "shop", nil)}})
	if !errors.Is(err, errNoLeader) || from.calls > 0 {
		t.Errorf("error %v after %d calls of the Docker swarm, want the new cluster's error and none", err, from.calls)
	}
}

// stoppingAPI is a cluster with one service and no tasks. It records the steps of a revert.
type stoppingAPI struct {
	client.APIClient
	service swarm.Service
	calls   []string
}

func (a *stoppingAPI) ServiceInspect(context.Context, string, client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	return client.ServiceInspectResult{Service: a.service}, nil
}

func (a *stoppingAPI) ServiceList(context.Context, client.ServiceListOptions) (client.ServiceListResult, error) {
	return client.ServiceListResult{Items: []swarm.Service{a.service}}, nil
}

func (a *stoppingAPI) ServiceUpdate(_ context.Context, _ string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	a.service.Spec, a.calls = o.Spec, append(a.calls, "update")
	return client.ServiceUpdateResult{}, nil
}

func (a *stoppingAPI) TaskList(context.Context, client.TaskListOptions) (client.TaskListResult, error) {
	a.calls = append(a.calls, "wait")
	return client.TaskListResult{}, nil
}

func (a *stoppingAPI) ServiceRemove(context.Context, string, client.ServiceRemoveOptions) (client.ServiceRemoveResult, error) {
	a.calls = append(a.calls, "remove")
	return client.ServiceRemoveResult{}, nil
}

// Removing a service cuts its connections, so its tasks must stop first. If the revert is interrupted in between, the Docker
// swarm has the only tasks, and must keep them.
func TestRevertStopsBeforeItRemoves(t *testing.T) {
	web := service("web", "shop", nil)
	web.Endpoint.Ports = []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80}}
	from, to := &stoppingAPI{service: web}, &stoppingAPI{service: web}
	m := Mover{From: from, To: to, Timeout: time.Minute, Logf: t.Logf, LaggingNodes: func(context.Context) ([]string, error) { return nil, nil }}
	if err := m.revert(t.Context(), []Service{{Old: web}}); err != nil || strings.Join(to.calls, " ") != "update wait remove" {
		t.Errorf("error %v after %q", err, to.calls)
	}
	if err := m.Finish(t.Context(), []Service{{Old: web}}); err == nil || len(from.calls) > 0 {
		t.Errorf("finish with a stopped service: error %v after %q", err, from.calls)
	}
	p, err := NewPlan(Swarm{Services: []swarm.Service{web}}, Swarm{Services: []swarm.Service{to.service}}, Selection{})
	if err != nil || !strings.Contains(strings.Join(p.Services[0].Notes, ""), "interrupted --revert") {
		t.Errorf("import with a stopped service: error %v, plan %+v", err, p.Services)
	}
}

// slowAPI is a cluster whose only task runs until a certain time.
type slowAPI struct {
	stoppingAPI
	until time.Time
}

func (a *slowAPI) TaskList(context.Context, client.TaskListOptions) (client.TaskListResult, error) {
	if time.Now().After(a.until) {
		return client.TaskListResult{}, nil
	}
	task := swarm.Task{ServiceID: a.service.ID, NodeID: "node", Status: swarm.TaskStatus{State: swarm.TaskStateRunning}}
	return client.TaskListResult{Items: []swarm.Task{task}}, nil
}

// A database that needs longer to stop than the timeout allows must still start again in the Docker swarm.
func TestFailedMoveIsRevertedDespiteAShortTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := service("db", "shop", nil)
		from := &slowAPI{stoppingAPI{service: db}, time.Now().Add(30 * time.Second)}
		m := Mover{From: from, To: &stoppingAPI{}, Timeout: 10 * time.Second, Logf: t.Logf}
		err := m.moveGroup(t.Context(), []Service{{Old: db, Strategy: StopFirst}})
		if _, stopped := from.service.Spec.Labels[stoppedLabel]; stopped || err == nil || !strings.Contains(err.Error(), "as before") {
			t.Errorf("still stopped: %v, error: %v", stopped, err)
		}
	})
}

// partlyGoneAPI no longer has the service "gone", and fails to inspect all others.
type partlyGoneAPI struct{ client.APIClient }

func (partlyGoneAPI) ServiceInspect(_ context.Context, name string, _ client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	if name == "gone" {
		return client.ServiceInspectResult{}, errdefs.ErrNotFound
	}
	return client.ServiceInspectResult{}, errNoLeader
}

func TestDrainLogsEachFailure(t *testing.T) {
	var services []Service
	for _, name := range []string{"gone", "web", "api"} {
		s := service(name, "shop", nil)
		s.Endpoint.Ports = []swarm.PortConfig{{TargetPort: 80}}
		services = append(services, Service{Old: s})
	}
	var named []any
	Mover{To: partlyGoneAPI{}, Timeout: time.Minute, Logf: func(_ string, args ...any) { named = append(named, args[0]) }}.drain(t.Context(), services)
	if !slices.Equal(named, []any{"web", "api"}) {
		t.Errorf("the log names %v", named)
	}
}
