package result

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

func TestTranslatedRoutesDoNotOvertake(t *testing.T) {
	for l, want := range map[string]bool{label.Translated + "1.block": false, label.HTTPBlock: true} {
		var s state
		var now swarm.Service
		s.Stored = &swarm.Service{}
		s.Stored.Spec.Labels = map[string]string{"traefik.enable": "true", l: "true"}
		now.Spec.Labels = map[string]string{"traefik.enable": "true"}
		if got := s.overtaken(now); got != want {
			t.Errorf("without %s: overtaken is %v, want %v", l, got, want)
		}
	}
}
