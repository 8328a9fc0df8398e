package autoscale

import (
	"cmp"
	"sort"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
)

// AtMaximum is the store.Scaling.Limit of a service at the end of its range.
const AtMaximum = "maximum"

func limitOf(s *store.Service) string { return cmp.Or(s.Scaling, &store.Scaling{}).Limit }

// follows is like elastic.Scales, but leaves out a spec whose replicas are outside its range. An earlier release has stored that unchecked.
func follows(spec *swarm.ServiceSpec) (elastic.Scale, bool) {
	rule, scales := elastic.Scales(spec)
	return rule, scales && rule.Clamp(elastic.Replicas(spec)) == elastic.Replicas(spec)
}

// apply stores a decision, as far as the limits allow. busy has the tasks with clients.
func (l *loop) apply(tx *store.Tx, s *store.Service, rule elastic.Scale, d decision, busy []string) {
	have := elastic.Replicas(s.Active())
	refusal := func(n int) error { return l.Fits(tx.View, s, resized(s, n)) }
	if d.replicas > have {
		d.replicas = have + sort.Search(d.replicas-have, func(i int) bool { return refusal(have+i+1) != nil })
	}
	was := *cmp.Or(s.Scaling, &store.Scaling{})
	is := store.Scaling{Decisions: was.Decisions + 1, Reason: was.Reason}
	switch {
	case d.replicas != have:
		is.Reason = d.reason
	case !d.short:
	case have >= rule.Max:
		is.Limit = AtMaximum
	default:
		if err := refusal(have + 1); err != nil {
			is.Limit = err.Error()
		}
	}
	if d.replicas == have && is.Limit == was.Limit {
		return
	}
	next := resized(s, d.replicas)
	next.Scaling = &is
	tx.Update(next)
	if d.replicas < have && !s.Asleep() {
		services.Shrink(tx, next, busy)
	}
	if grants := tx.Stack(s.Stack()); grants != nil && d.replicas > have {
		tx.Update(grants) // conflicts with a deploy that counts on the same room
	}
}

// resized also changes the previous spec, so that a rollback keeps the number. Each spec stays within its own range.
func resized(s *store.Service, n int) *store.Service {
	next := *s
	resize := func(spec swarm.ServiceSpec) swarm.ServiceSpec {
		if _, ok := follows(&spec); ok {
			return elastic.Resized(spec, n)
		}
		return spec
	}
	next.Spec = resize(s.Spec)
	if s.PreviousSpec != nil {
		next.PreviousSpec = new(resize(*s.PreviousSpec))
	}
	return &next
}
