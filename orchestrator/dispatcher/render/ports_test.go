package render

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestRemovedPortDoesNotOpenOnOtherAddresses(t *testing.T) {
	ports := []swarm.PortConfig{{PublishedPort: 80}, {PublishedPort: 5432}}
	s := &store.Service{}
	s.Endpoint = swarm.Endpoint{Spec: swarm.EndpointSpec{Ports: ports}, Ports: ports}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: ports[:1]}
	task := &store.Task{}
	task.Status.PortStatus.Ports = ports
	private := swarm.Annotations{Labels: map[string]string{label.Publish: "lo"}}
	for name, c := range map[string]struct {
		previous *swarm.ServiceSpec
		want     int
	}{
		"update":        {&swarm.ServiceSpec{Annotations: private, EndpointSpec: &s.Endpoint.Spec}, 1},
		"rollback":      {nil, 1},
		"second update": {&s.Spec, 1},
		"unrestricted":  {&swarm.ServiceSpec{EndpointSpec: &s.Endpoint.Spec}, 2},
	} {
		s.PreviousSpec = c.previous
		if open, kept, want := openPorts(s), keptPorts(s, task), ports[:c.want]; !slices.Equal(open, want) || !slices.Equal(kept, want) {
			t.Errorf("%s: the service has %v and the task %v, want %v", name, open, kept, want)
		}
	}
	s.PreviousSpec = &swarm.ServiceSpec{Annotations: private, EndpointSpec: &s.Endpoint.Spec}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
	task.Status.PortStatus.Ports = []swarm.PortConfig{{PublishedPort: 80, TargetPort: 80}}
	if kept := keptPorts(s, task); len(kept) > 0 {
		t.Errorf("after an update to a port without a number, the old task has %v on all addresses", kept)
	}
}
