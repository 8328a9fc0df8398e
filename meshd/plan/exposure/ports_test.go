package exposure

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestRestrictedPortStaysInItsProject(t *testing.T) {
	old := &store.Service{}
	old.Spec.Labels = map[string]string{label.Publish: "127.0.0.1"}
	old.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 5432, PublishMode: swarm.PortConfigPublishModeHost}}}
	old.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "bridge"}}
	old.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{label.Compose: "db"}}
	without := old.Spec
	without.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	st, _ := storetest.New()
	st.View(func(v *store.View) {
		if same, left := CheckRestrictedPorts(v, &old.Spec, old), CheckRestrictedPorts(v, &without, old); same != nil || left == nil {
			t.Errorf("got %v with the project's label and %v without it, want only the second error", same, left)
		}
	})
}
