package dispatcher

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// The specs of a node's tasks may be larger than a message.
func TestTasksWithLargeSpecs(t *testing.T) {
	const tasks, services, some = 600, 40, 2
	w := newTestCluster(t)
	create := func(tx *store.Tx, id string, tasks int) {
		s := dispatchertest.Service(id, dispatchertest.UserNet)
		s.Spec.Labels = map[string]string{"of": id}
		s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{Name: "p", TargetPort: 80, PublishMode: swarm.PortConfigPublishModeHost}}}
		tx.Create(s)
		spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Env: []string{id, strings.Repeat("x", limits.Template)}}}
		tx.Create(&store.Spec{ServiceID: id, Number: 1, Template: spec, RegistryAuth: id})
		for i := range tasks {
			t := dispatchertest.Task(fmt.Sprint(id, "-", i), id, "n2", byte(20+i), swarm.TaskStateRunning)
			if i%2 == 1 {
				t.Status.PortStatus.Ports = []swarm.PortConfig{{Name: "p", TargetPort: 80, PublishedPort: uint32(1000 + i), PublishMode: swarm.PortConfigPublishModeHost}}
			}
			if i%3 == 1 {
				t.DesiredState = swarm.TaskStateShutdown
			}
			tx.Create(t)
		}
	}
	w.Change(func(tx *store.Tx) { create(tx, "large", tasks) })
	for i := range services {
		w.Change(func(tx *store.Tx) { create(tx, fmt.Sprint("s", i), some) })
	}
	n := w.serveNode(Config{}, "n2")
	const all = tasks + services*some
	listed, complete := map[string]bool{}, map[string]bool{}
	messages, full := 0, 0
	err := n.session(protocol.SessionRequest{}, func(m protocol.Message) bool {
		if m.Tasks == nil {
			return true
		}
		if messages++; m.Tasks.Full {
			full++
			for _, id := range m.Tasks.Later {
				listed[id] = true
			}
		}
		size := 0
		for _, a := range m.Tasks.Set {
			if a.Like == "" {
				size += limits.Template
			}
		}
		if size > maxFull {
			t.Errorf("a message has %d bytes of specs", size)
		}
		if err := protocol.Complete(m.Tasks.Set); err != nil {
			t.Fatal(err)
		}
		for _, a := range m.Tasks.Set {
			listed[a.Task.ID], complete[a.Task.ID] = true, true
			id, _, _ := strings.Cut(a.Task.ID, "-")
			w.Store.View(func(v *store.View) {
				want := render.Assignment(v, v.Task(a.Task.ID))
				if a.ServiceName != want.ServiceName || a.Service.Labels["of"] != id || a.RegistryAuth != id || a.Task.Spec.ContainerSpec.Env[0] != id ||
					a.Task.DesiredState != want.Task.DesiredState || !slices.Equal(a.Endpoint.Ports, want.Endpoint.Ports) {
					t.Errorf("task %s was sent with %s, %v, %+v", a.Task.ID, a.ServiceName, a.Service, a.Endpoint)
				}
			})
		}
		if m.Tasks.Full && len(listed) != all {
			t.Errorf("the full set has %d of %d tasks", len(listed), all)
		}
		return len(complete) < all
	})
	if err != nil || full != 1 || messages < 2 {
		t.Errorf("%d of %d tasks in %d messages, %d of them full: %v", len(complete), all, messages, full, err)
	}
}
