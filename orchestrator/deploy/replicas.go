package deploy

import (
	"cmp"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
)

// keepReplicas gives want the present number of replicas if it follows its load. next still has the old spec.
func (ch Change) keepReplicas(want *swarm.ServiceSpec, next *store.Service) error {
	rule, scales := elastic.Scales(want)
	switch asked := elastic.Replicas(want); {
	case !scales:
		next.Scaling = nil
	case !ch.ByHand:
		*want = elastic.Resized(*want, cmp.Or(elastic.Replicas(&next.Spec), asked))
	case rule.Clamp(asked) != asked:
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(
			"service %s follows its load within %s=%s, and %d is outside of that: change or remove the label, or scale to 0 to stop the service",
			want.Name, label.Scale, want.Labels[label.Scale], asked))
	default:
		next.Scaling = nil
	}
	return nil
}
