package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestNewLabelWaitsForAllNodes(t *testing.T) {
	declared := label.OnService.Find(label.Volume)
	declared.New = true
	defer func() { declared.New = false }()
	next := spectest.With(t, `{}`)
	next.Labels = map[string]string{label.Volume: "pinned"}
	stored := &store.Service{}
	stored.Spec = *next

	for _, c := range []struct {
		level, worker store.Level
		old           *store.Service
		want          string
	}{
		{store.Capability, store.Floor, nil, "label mesh.volume needs a newer meshd on all nodes: upgrade worker"},
		{store.Floor, store.Capability, nil, "label mesh.volume needs cluster level"},
		{store.Capability, store.Capability, nil, "<nil>"},
		{store.Floor, store.Floor, stored, "<nil>"},
	} {
		s, p := storetest.New()
		worker := &store.Node{}
		worker.ID, worker.Description.Engine.Labels = "worker", map[string]string{label.Capability: fmt.Sprint(c.worker)}
		storetest.Create(t, s, p, &store.Cluster{Level: c.level}, worker)
		s.View(func(v *store.View) {
			if got := fmt.Sprint(requireKnownLabels(v, next, c.old)); !strings.Contains(got, c.want) {
				t.Errorf("level %d with a worker of level %d: got %s, want %s", c.level, c.worker, got, c.want)
			}
		})
	}
}
