package services

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
)

// scalesByHand reports whether the user has chosen the number of replicas of a service that follows its load. A client that changes
// something else sends the number that it has read, which the leader may have changed since.
func (ch *serviceChange) scalesByHand(v *store.View, old *store.Service) bool {
	if !ch.Alone || ch.Rollback || ch.Spec.Labels[label.Scale] == "" || elastic.Replicas(&ch.Spec) == elastic.Replicas(&old.Spec) {
		return false
	}
	scaled := old.Spec
	scaled.Mode, scaled.TaskTemplate = ch.Spec.Mode, deploy.ShownTemplate(v.Whole(), old)
	return ch.base == store.Version(old) || old.Scaling == nil || meaning(scaled) == meaning(ch.Spec)
}

// scaleNotes says what has become of the number of replicas in a request.
func scaleNotes(c member.Control, sent *swarm.ServiceSpec, byHand bool) []string {
	if sent.Labels[label.Scale] == "" {
		return nil
	}
	asked, has := elastic.Replicas(sent), 0
	c.Store().View(func(v *store.View) {
		if s := v.ServiceByName(sent.Name); s != nil {
			has = elastic.Replicas(&s.Spec)
		}
	})
	follows := fmt.Sprintf("service %s follows its load within %s=%s", sent.Name, label.Scale, sent.Labels[label.Scale])
	switch {
	case byHand && asked == 0:
		return []string{follows + ", but now stays stopped until you scale or deploy it again"}
	case byHand:
		return []string{follows + ", so this number will change again: to keep it, change or remove the label"}
	case asked > 1 && asked != has: // clients send 1 if the user gives no number
		return []string{fmt.Sprintf("%s, so its number of replicas is %d instead of %d", follows, has, asked)}
	}
	return nil
}
