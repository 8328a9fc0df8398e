// Package owner determines which stack an object belongs to, for access control.
//
// A service, network, secret or config belongs to the stack in its stored label. That label can be trusted, because restricted users can
// only set it to one of their own stacks, and can never change it. Volumes have no stored label; see [OfVolume].
package owner

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/orchestrator/store"
)

// Of returns the stack of a stored object, or "" if it belongs to none. v must have all objects.
func Of(v *store.View, o store.Object) string {
	switch o := o.(type) {
	case *store.Service:
		return o.Stack()
	case *store.Task:
		return ofVersion(v, o.ServiceID, o.SpecVersion)
	case *store.Spec:
		return ofVersion(v, o.ServiceID, o.Number)
	case *store.Network:
		return o.Spec.Labels[store.StackLabel]
	case *store.Secret:
		return o.Spec.Labels[store.StackLabel]
	case *store.Config:
		return o.Spec.Labels[store.StackLabel]
	case *store.Deploy:
		return o.Stack
	case *store.Origin:
		return o.Stack
	case *store.Revision:
		return o.Spec.Labels[store.StackLabel]
	case *store.Content:
		file, _ := v.Payload(o.ObjectID)
		return Of(v, file)
	case *store.Volume:
		return OfVolume(v, o.Name)
	case *store.Repository:
		return OfVolume(v, o.Volume)
	case *store.VolumeOp:
		return ofVolumes(v, o.Volumes)
	case *store.Problem:
		return o.Subject.Stack
	case *store.Silence:
		return cmp.Or(v.Problem(o.ProblemID), &store.Problem{}).Subject.Stack
	case *store.Stack:
		return o.Name
	}
	return ""
}

// HasUsers reports whether a credential or a trust names a stack. v must have all objects.
func HasUsers(v *store.View, stack string) bool {
	return slices.ContainsFunc(v.Credentials(), func(c *store.Credential) bool { return slices.Contains(c.Stacks, stack) }) ||
		slices.ContainsFunc(v.Trusts(), func(t *store.Trust) bool { return slices.Contains(t.Stacks, stack) })
}

// ofVersion returns the stack of a service. Once that is removed, the label of its containers counts, which is checked like its own.
// Clients must see the tasks until these have stopped.
func ofVersion(v *store.View, id string, number uint64) string {
	if s := v.Service(id); s != nil {
		return Of(v, s)
	}
	if s := v.Spec(id, number); s != nil && s.Template.ContainerSpec != nil {
		return s.Template.ContainerSpec.Labels[store.StackLabel]
	}
	return ""
}
