package spec

import (
	"math/rand/v2"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestCachedUsageIsTheComputedOne(t *testing.T) {
	var cache usageCache
	var services []*store.Service
	rng := rand.New(rand.NewPCG(1, 1))
	for step := range 1000 {
		s, nodes := &store.Service{}, 1+step/100
		s.Spec.Mode.Global, s.Spec.EndpointSpec = &swarm.GlobalService{}, &swarm.EndpointSpec{Ports: make([]swarm.PortConfig, rng.IntN(5))}
		if at := rng.IntN(20); at < len(services) {
			services[at] = s
		} else {
			services = append(services, s)
		}
		for s, got := range cache.of(services, nodes) {
			if want := publishUsageOf(&s.Spec, nodes); got != want || len(cache.known) > 3*len(services) {
				t.Fatalf("step %d: got %+v, want %+v, with %d entries", step, got, want, len(cache.known))
			}
		}
	}
}
