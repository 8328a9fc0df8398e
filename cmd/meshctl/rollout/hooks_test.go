package rollout

import (
	"context"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

type oneManager struct {
	client.NodeAPIClient
	description swarm.NodeDescription
}

func (m oneManager) NodeList(context.Context, client.NodeListOptions) (client.NodeListResult, error) {
	return client.NodeListResult{Items: []swarm.Node{{Description: m.description}}}, nil
}

func TestHooksNeedNewManagers(t *testing.T) {
	if Require(t.Context(), oneManager{}, map[string]string{label.PreStart: "migrate"}) == nil {
		t.Error("an old manager got a hook, want an error")
	}
	for hooks, m := range map[string]oneManager{"": {}, "migrate": {description: store.WithVersion(swarm.NodeDescription{}, "test")}} {
		if err := Require(t.Context(), m, map[string]string{label.PreStart: hooks}); err != nil {
			t.Errorf("hooks %q: %v", hooks, err)
		}
	}
}
