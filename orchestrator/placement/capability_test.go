package placement

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestEarlierNodesGetNoTasksWithGPUs(t *testing.T) {
	for _, c := range []struct {
		device, level, consent string
		want                   bool
	}{{"/dev/fuse", "2", "true", true}, {"gpus=1", "2", "true", false}, {"gpus=1", "3", "true", true}, {"gpus=1", "3", "", false}} {
		rules, err := RulesOf(&swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: map[string]string{label.Devices: c.device}}})
		n := &store.Node{}
		n.Description.Engine.Labels = map[string]string{label.AllowPrivileged: c.consent, label.Capability: c.level}
		if got := rules.Permitted(n); err != nil || got != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}
