package dispatcher

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestRemovedPortDoesNotOpenOnOtherAddresses(t *testing.T) {
	ports := []swarm.PortConfig{{PublishedPort: 80}, {PublishedPort: 5432}}
	s := &store.Service{}
	s.Endpoint = swarm.Endpoint{Spec: swarm.EndpointSpec{Ports: ports}, Ports: ports}
	s.PreviousSpec = &swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: map[string]string{label.Publish: "lo"}}}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: ports[:1]}
	if got := openPorts(s); len(got) != 1 || got[0] != ports[0] {
		t.Errorf("open ports are %v, want only 80", got)
	}
	task := &store.Task{}
	task.Status.PortStatus.Ports = ports
	if got := keptPorts(s, task); len(got) != 1 || got[0] != ports[0] {
		t.Errorf("the task keeps %v, want only 80", got)
	}
}
