package render

import (
	"reflect"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestAssignmentCarriesWhatTheTaskUsesOnly(t *testing.T) {
	w := dispatchertest.New(t)
	w.Add(dispatchertest.Task("d1", "db", "n1", 13, swarm.TaskStateAssigned))
	w.Store.View(func(v *store.View) {
		a := Assignment(v, v.Task("d1"))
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
		w.Set("d1", state, swarm.TaskStateRunning)
		w.Store.View(func(v *store.View) {
			if a := Assignment(v, v.Task("d1")); len(a.Secrets) != 1 {
				t.Errorf("secrets of a %s task, whose container may have to be created again: %+v", state, a.Secrets)
			}
		})
	}
	w.Set("d1", swarm.TaskStateComplete, swarm.TaskStateShutdown)
	w.Store.View(func(v *store.View) {
		if a := Assignment(v, v.Task("d1")); len(a.Secrets) != 0 || a.RegistryAuth != "" {
			t.Errorf("secrets of an ended task: %+v", a.Secrets)
		}
	})
}

// A host port is the one that the scheduler gave the task.
func TestAssignmentHasTheTasksOwnPorts(t *testing.T) {
	w := dispatchertest.New(t)
	host := func(port uint32) swarm.PortConfig {
		return swarm.PortConfig{Protocol: "tcp", TargetPort: 80, PublishedPort: port, PublishMode: swarm.PortConfigPublishModeHost}
	}
	mesh := swarm.PortConfig{Protocol: "tcp", TargetPort: 81, PublishedPort: 8081, PublishMode: swarm.PortConfigPublishModeIngress}
	given := dispatchertest.Task("d1", "db", "n1", 13, swarm.TaskStateAssigned)
	given.Status.PortStatus.Ports = []swarm.PortConfig{host(32767)}
	w.Add(given)
	w.Add(dispatchertest.Task("d2", "db", "n1", 14, swarm.TaskStateAssigned))
	w.Change(func(tx *store.Tx) {
		s := *tx.Service("db")
		s.Endpoint.Ports = []swarm.PortConfig{host(0), mesh}
		s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: s.Endpoint.Ports}
		tx.Update(&s)
	})
	w.Store.View(func(v *store.View) {
		if got, want := Assignment(v, v.Task("d1")).Endpoint.Ports, []swarm.PortConfig{mesh, host(32767)}; !reflect.DeepEqual(got, want) {
			t.Errorf("ports %v, want %v", got, want)
		}
		if got, want := Assignment(v, v.Task("d2")).Endpoint.Ports, []swarm.PortConfig{host(0), mesh}; !reflect.DeepEqual(got, want) {
			t.Errorf("task without ports of its own: %v, want %v", got, want)
		}
		if v.Service("db").Endpoint.Ports[0].PublishedPort != 0 {
			t.Error("the service object was modified")
		}
	})
}

func TestHookGetsSecretsButNoConnections(t *testing.T) {
	w := dispatchertest.New(t)
	hook := dispatchertest.Task("h", "db", "n1", 13, swarm.TaskStateRunning)
	hook.Labels = map[string]string{label.PreStart: "1"}
	w.Add(hook)
	w.Change(func(tx *store.Tx) {
		s := *tx.Service("db")
		s.Spec.Labels, s.Endpoint.Ports = map[string]string{label.PreStart: "migrate"}, []swarm.PortConfig{{TargetPort: 80}}
		tx.Update(&s)
	})
	w.Store.View(func(v *store.View) {
		if a := Assignment(v, hook); len(a.Secrets) != 1 || a.Endpoint != nil {
			t.Errorf("secrets %v and ports %v, want one secret and no ports", a.Secrets, a.Endpoint)
		}
		network := v.Network(hook.NetworksAttachments[0].Network.ID)
		if e, _ := Endpoint(v, hook, network.ID); e.State != protocol.EndpointStarting || e.ServiceID != "" {
			t.Errorf("endpoint %+v, want one that is starting and has no service", e)
		}
		if labels := Service(v, v.Service("db"), network).Labels; len(labels) > 0 {
			t.Errorf("all nodes get the labels %v, want none", labels)
		}
	})
}

func TestAssignmentWithNodeLocalNetworks(t *testing.T) {
	w := dispatchertest.New(t)
	inner := dispatchertest.LocalNetwork("inner", false)
	inner.Spec.Internal = true
	spec := &store.Spec{ServiceID: "s", Number: 1}
	w.Change(func(tx *store.Tx) {
		tx.Create(dispatchertest.LocalNetwork("lan", false))
		tx.Create(inner)
		tx.Create(spec)
	})
	for _, c := range []struct {
		targets        []string
		beside, wayOut bool
	}{{[]string{"host"}, false, false}, {[]string{"inner"}, true, false}, {[]string{"inner", "lan-net"}, true, true}} {
		w.Change(func(tx *store.Tx) {
			next := *tx.Spec("s", 1)
			next.Template.Networks = nil
			for _, target := range c.targets {
				next.Template.Networks = append(next.Template.Networks, swarm.NetworkAttachmentConfig{Target: target})
			}
			tx.Update(&next)
		})
		task := &store.Task{SpecVersion: 1}
		task.ServiceID = "s"
		w.Store.View(func(v *store.View) {
			a := Assignment(v, task)
			if a.Beside != c.beside || a.HasGateway != c.wayOut || c.beside && len(a.Local) != len(c.targets) {
				t.Errorf("%v: beside %v, way out %v, %+v", c.targets, a.Beside, a.HasGateway, a.Local)
			}
		})
	}
}
