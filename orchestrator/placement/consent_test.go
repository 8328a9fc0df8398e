package placement

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestDevicesNeedConsent(t *testing.T) {
	for _, c := range []struct {
		device, consent string
		want            bool
	}{{"/dev/fuse", "true", true}, {"/dev/fuse", "", false}, {"gpus=1", "true", true}, {"gpus=1", "", false}} {
		rules, err := RulesOf(&swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: map[string]string{label.Devices: c.device}}})
		n := &store.Node{}
		n.Description.Engine.Labels = map[string]string{label.AllowPrivileged: c.consent}
		if got := rules.Permitted(n); err != nil || got != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}
