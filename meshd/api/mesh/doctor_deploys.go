package mesh

import (
	"strings"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
)

// deployFindings reports new versions that will not start without the user. Their services look healthy while the old version runs.
func deployFindings(c member.Control) (out []doctor.Finding) {
	add := func(s *store.Service, advice string) {
		out = append(out, doctor.Finding{Check: "deploys", Level: doctor.Problem, Says: "service " + s.Spec.Name + ": " + s.UpdateStatus.Message, Advice: advice})
	}
	c.Store().View(func(v *store.View) {
		for _, s := range v.Services() {
			switch {
			case s.Hold == nil || s.UpdateStatus == nil:
			case s.Hold.Failed:
				add(s, "correct the cause and deploy again, or roll back")
			case strings.HasSuffix(s.UpdateStatus.Message, order.Missing):
				add(s, "create that service, or correct the label mesh.after")
			}
		}
	})
	return out
}
