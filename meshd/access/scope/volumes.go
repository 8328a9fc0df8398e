package scope

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/orchestrator/store"
)

// Volume returns an error unless a deployer may inspect, or remove, a volume on a node. The node must have reported it, because the
// name alone does not show its driver.
func Volume(v *store.View, u access.User, name, nodeID string, remove bool) error {
	v = v.Whole()
	stack, recorded := owner.OfVolume(v, name), v.Volume(name, nodeID)
	if stack == "" || !u.Covers(stack) || recorded == nil {
		return errdefs.ErrNotFound.WithMessage(fmt.Sprintf(
			`volume %.255s not found in your stacks on this node; "meshctl volume ls --all-nodes" lists them`, name))
	}
	foreign := func(s *store.Service) bool {
		mounts := func(spec *swarm.ServiceSpec) bool { return spec != nil && owner.Mounts(spec, []string{name}) }
		outside := s.Stack() == "" || !u.Covers(s.Stack())
		return outside && (slices.Contains(recorded.Services, s.Spec.Name) || mounts(&s.Spec) || mounts(s.PreviousSpec))
	}
	if remove && slices.ContainsFunc(v.Services(), foreign) {
		return u.Refusal("removing volume "+name+", which a service outside the stack uses,", access.Admin, nil)
	}
	return nil
}

// Fill returns an error if data that a deployer puts into volumes would reach a service that they could not deploy.
func Fill(v *store.View, u access.User, names []string) error {
	return write{user: u, v: v}.reaches("this volume", func(spec *swarm.ServiceSpec) bool { return owner.Mounts(spec, names) })
}

// stackOf returns the stack of an operation, or "". One that creates a volume belongs to the stack that may have its name.
func (w write) stackOf(e store.Event, op *store.VolumeOp) string {
	stack := owner.Of(w.v, op)
	if stack == "" && e.Action == store.Create && len(op.Volumes) == 1 {
		stack, _ = owner.ForNewVolume(w.v, w.user.Stacks, op.Volumes[0])
	}
	return stack
}
