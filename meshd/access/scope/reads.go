// Package scope limits which stored objects a restricted user can read and write.
//
// [Scope] implements store.Scope. The store calls [Scope.Sees] to filter what the user reads, and [Scope.Check] to authorize each
// transaction. Only admins can read or write the kinds of objects that have no rule here.
package scope

import (
	"slices"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/orchestrator/store"
)

// Scope implements store.Scope for a user.
type Scope struct {
	access.User
	// Rollback is set if the writes come from the history of a stack, and not from the user. An operator may then do what a deployer may.
	Rollback bool
}

// audience says which restricted users see the objects of a kind.
type audience int

const (
	nobody    audience = iota
	allStacks          // users who are not limited to some stacks
	itsStack           // these, and the users of the object's stack
	everybody
)

// audiences has a decision for each kind. Handlers need the cluster's level; the routes that show its secrets are for admins.
var audiences = map[store.Kind]audience{
	store.KindCluster: everybody, store.KindNode: everybody,

	store.KindService: itsStack, store.KindSpec: itsStack, store.KindTask: itsStack, store.KindNetwork: itsStack,
	store.KindSecret: itsStack, store.KindConfig: itsStack, store.KindContent: itsStack, store.KindImage: itsStack,
	store.KindDeploy: itsStack, store.KindRevision: itsStack, store.KindStack: itsStack, store.KindVolumeOwners: itsStack,
	store.KindOrigin: itsStack,
	store.KindVolume: itsStack, store.KindVolumeOp: itsStack, store.KindRepository: itsStack,
	store.KindProblem: itsStack, store.KindSilence: itsStack, store.KindDevice: itsStack,

	store.KindAddress: allStacks, store.KindAddressReport: allStacks, store.KindConditions: allStacks,

	store.KindFile: nobody, store.KindBlock: nobody, store.KindChannel: nobody,
	store.KindCredential: nobody, store.KindTrust: nobody, store.KindLogin: nobody, store.KindGateway: nobody,
}

// Sees implements store.Scope.
func (s Scope) Sees(v *store.View, o store.Object) bool {
	switch audiences[o.Kind()] {
	case everybody:
		return true
	case itsStack:
		return s.Covers("") || s.Covers(owner.Of(v, o)) || s.shares(v, o)
	case allStacks:
		return s.Covers("")
	default:
		return false
	}
}

// shares reports whether the user's stacks may use an object that is not theirs.
func (s Scope) shares(v *store.View, o store.Object) bool {
	if image, ok := o.(*store.Image); ok {
		return allow.HasRepository(v, s.User, image.Repository)
	}
	if d, ok := o.(*store.Device); ok { // otherwise it would name other stacks
		return len(d.Networks) == 0 && !slices.ContainsFunc(d.Stacks, func(name string) bool { return !s.Covers(name) })
	}
	n, ok := o.(*store.Network)
	return ok && slices.ContainsFunc(s.Stacks, func(name string) bool {
		grants := v.Stack(name)
		return n.Spec.Ingress || grants != nil && slices.Contains(grants.Networks, n.ID)
	})
}
