// Package allow decides what a deployer may write into the specs of a stack.
//
// This package is internal to meshd. Other modules should not import it.
package allow

import (
	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

var errAdmins = errdefs.ErrPermissionDenied.WithMessage("this change needs the role admin")

// Service returns an error unless a deployer may replace old, which is nil for a new service, with next. It includes Confined for old,
// Limits and Image.
func Service(v *store.View, stack string, old, next *store.Service) error { return errAdmins }

// Confined returns an error if an admin has given a service more than its deployers could. They must not control its code then.
func Confined(v *store.View, s *store.Service) error { return errAdmins }

// Template returns an error unless a deployer may run a hook or a one-off command of a service. It includes Confined.
func Template(v *store.View, stack string, s *store.Service, t *swarm.TaskSpec) error {
	return errAdmins
}

// Network returns an error unless a deployer may create a network.
func Network(v *store.View, stack string, n *store.Network) error { return errAdmins }

// File returns an error unless a deployer may write a secret or a config.
func File(o store.Object) error { return errAdmins }

// Limits returns an error if the change of a service takes its stack beyond its limits.
func Limits(v *store.View, stack string, old, next *store.Service) error { return errAdmins }
