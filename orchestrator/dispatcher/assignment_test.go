package dispatcher

import (
	"reflect"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestAssignmentCarriesWhatTheTaskUsesOnly(t *testing.T) {
	w := newTestCluster(t)
	w.add(task("d1", "db", "n1", 13, swarm.TaskStateAssigned))
	w.store.View(func(v *store.View) {
		a := buildAssignment(v, v.Task("d1"))
		if len(a.Secrets) != 1 || a.Secrets[0].ID != "pw" {
			t.Errorf("secrets: %+v", a.Secrets)
		}
		if a.ServiceName != "db" || a.RegistryAuth != "auth" || a.Task.Spec.ContainerSpec.Hostname != "h-db" {
			t.Errorf("assignment: %+v", a)
		}
		if got := a.Task.NetworksAttachments[0].Network.Spec.Name; got == "" {
			t.Error("the network attachment has no name")
		}
	})
	for _, state := range []swarm.TaskState{swarm.TaskStateStarting, swarm.TaskStateRunning} {
		w.set("d1", state, swarm.TaskStateRunning)
		w.store.View(func(v *store.View) {
			if a := buildAssignment(v, v.Task("d1")); len(a.Secrets) != 1 {
				t.Errorf("secrets of a %s task, whose container may have to be created again: %+v", state, a.Secrets)
			}
		})
	}
	w.set("d1", swarm.TaskStateComplete, swarm.TaskStateShutdown)
	w.store.View(func(v *store.View) {
		if a := buildAssignment(v, v.Task("d1")); len(a.Secrets) != 0 || a.RegistryAuth != "" {
			t.Errorf("secrets of an ended task: %+v", a.Secrets)
		}
	})
}

// A host port is the one that the scheduler gave the task.
func TestAssignmentHasTheTasksOwnPorts(t *testing.T) {
	w := newTestCluster(t)
	host := func(port uint32) swarm.PortConfig {
		return swarm.PortConfig{Protocol: "tcp", TargetPort: 80, PublishedPort: port, PublishMode: swarm.PortConfigPublishModeHost}
	}
	mesh := swarm.PortConfig{Protocol: "tcp", TargetPort: 81, PublishedPort: 8081, PublishMode: swarm.PortConfigPublishModeIngress}
	given := task("d1", "db", "n1", 13, swarm.TaskStateAssigned)
	given.Status.PortStatus.Ports = []swarm.PortConfig{host(32767)}
	w.add(given)
	w.add(task("d2", "db", "n1", 14, swarm.TaskStateAssigned))
	w.change(func(tx *store.Tx) {
		s := *tx.Service("db")
		s.Endpoint.Ports = []swarm.PortConfig{host(0), mesh}
		s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: s.Endpoint.Ports}
		tx.Update(&s)
	})
	w.store.View(func(v *store.View) {
		if got, want := buildAssignment(v, v.Task("d1")).Endpoint.Ports, []swarm.PortConfig{mesh, host(32767)}; !reflect.DeepEqual(got, want) {
			t.Errorf("ports %v, want %v", got, want)
		}
		if got, want := buildAssignment(v, v.Task("d2")).Endpoint.Ports, []swarm.PortConfig{host(0), mesh}; !reflect.DeepEqual(got, want) {
			t.Errorf("task without ports of its own: %v, want %v", got, want)
		}
		if v.Service("db").Endpoint.Ports[0].PublishedPort != 0 {
			t.Error("the service object was modified")
		}
	})
}

func TestHookGetsSecretsButNoConnections(t *testing.T) {
	w := newTestCluster(t)
	hook := task("h", "db", "n1", 13, swarm.TaskStateRunning)
	hook.Labels = map[string]string{label.PreStart: "1"}
	w.add(hook)
	w.change(func(tx *store.Tx) {
		s := *tx.Service("db")
		s.Spec.Labels, s.Endpoint.Ports = map[string]string{label.PreStart: "migrate"}, []swarm.PortConfig{{TargetPort: 80}}
		tx.Update(&s)
	})
	w.store.View(func(v *store.View) {
		if a := buildAssignment(v, hook); len(a.Secrets) != 1 || a.Endpoint != nil {
			t.Errorf("secrets %v and ports %v, want one secret and no ports", a.Secrets, a.Endpoint)
		}
		network := v.Network(hook.NetworksAttachments[0].Network.ID)
		if e, _ := buildEndpoint(v, hook, network.ID); e.State != protocol.EndpointStarting || e.ServiceID != "" {
			t.Errorf("endpoint %+v, want one that is starting and has no service", e)
		}
		if labels := buildService(v, v.Service("db"), network).Labels; len(labels) > 0 {
			t.Errorf("all nodes get the labels %v, want none", labels)
		}
	})
}
