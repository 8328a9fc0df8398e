package mesh

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/orchestrator/store"
)

// visitorFindings reports routes that are only partly protected, and services on addresses that no node has.
func visitorFindings(ctx context.Context, c member.Control) (out []doctor.Finding) {
	var services []*swarm.ServiceSpec
	c.Store().View(func(v *store.View) {
		for _, m := range spec.MixedRoutes(v) {
			out = append(out, doctor.Finding{Check: "routes", Level: doctor.Problem, Says: m.String(), Advice: "give these services the same value of that label"})
		}
		for _, s := range v.Services() {
			services = append(services, s.Active())
		}
	})
	return append(out, arrival.Addresses(ctx, c, services...)...)
}
