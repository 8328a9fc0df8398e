package scaling

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestScalingStaysWithinLimits(t *testing.T) {
	s, p := storetest.New()
	cluster, web := &store.Cluster{}, &store.Service{}
	cluster.Spec.Labels = map[string]string{label.MaxTasks: "100"}
	web.ID, web.Spec.Name, web.Spec.Labels = "web", "shop_web", map[string]string{label.Scale: "1..500", store.StackLabel: "shop"}
	web.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	storetest.Create(t, s, p, cluster, web)
	storetest.Create(t, s, p, &store.Stack{Name: "shop", MaxReplicas: 200})
	for n, want := range map[int]string{100: "<nil>", 101: "--max-tasks", 201: "--max-replicas 201"} {
		next := *web
		next.Spec = elastic.Resized(web.Spec, n)
		s.View(func(v *store.View) {
			if got := fmt.Sprint(withinLimits(v, web, &next)); !strings.Contains(got, want) {
				t.Errorf("%d replicas: got %s, want %s", n, got, want)
			}
		})
	}
}
