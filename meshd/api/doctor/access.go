package doctor

import (
	"context"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/policies"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/orchestrator/store"
)

// policyFindings confirms that the nodes enforce network policy. It returns nothing if there is no policy, or if they do not.
func policyFindings(ctx context.Context, c member.Control) []doctor.Finding {
	switch p, err := policies.List(ctx, c, policies.Query{IfUsed: true}); {
	case err != nil:
		return []doctor.Finding{{Check: "policy", Level: doctor.Unseen, Says: "cannot tell whether the rules are in force: " + err.Error()}}
	case len(p.Missing) == 0 && len(p.Workloads)+len(p.Restricted) > 0:
		return []doctor.Finding{{Check: "policy", Level: doctor.OK, Says: "all nodes concerned have acknowledged the rules"}}
	}
	return nil
}

// visitorFindings reports services on addresses that no node has.
func visitorFindings(ctx context.Context, c member.Control) []doctor.Finding {
	var services []*swarm.ServiceSpec
	c.Store().View(func(v *store.View) {
		for _, s := range v.Services() {
			services = append(services, s.Active())
		}
	})
	return arrival.Addresses(ctx, c, services...)
}

// httpsFindings checks the certificates of this node's proxy. All nodes share them.
func (h *Handlers) httpsFindings(ctx context.Context) []doctor.Finding {
	status, err := h.Proxy.Status(ctx)
	return doctor.HTTPS(status, err, time.Now())
}
