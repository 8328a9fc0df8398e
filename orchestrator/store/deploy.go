package store

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// Kinds of the history of stacks.
const (
	KindDeploy   Kind = "deploy"
	KindRevision Kind = "revision"
)

// StackLabel is the label in which "stack deploy" names the stack of an object.
const StackLabel = "com.docker.stack.namespace"

// Deploy is an entry in the history of a stack.
type Deploy struct {
	swarm.Meta
	ID     string
	Stack  string
	Number uint64
	// Author is empty if the entry records a stack that is older than its history.
	Author string `json:",omitempty"`
	// Restores is the number of the deploy to which this one has rolled back, or zero.
	Restores uint64 `json:",omitempty"`
	// Open is set while the client is still sending the stack. The remaining fields are set when the deploy closes.
	Open bool `json:",omitempty"`
	// Incomplete is set if a part of the stack was refused, or may not have arrived.
	Incomplete bool `json:",omitempty"`
	// Unfinished is set if the deploy is no target for rollbacks. Earlier versions know only this, and not Result.
	Unfinished bool `json:",omitempty"`
	// Services has the key of a Revision for each service, by name.
	Services map[string]string `json:",omitempty"`
	// Networks has the names of the services' networks, by ID.
	Networks map[string]string `json:",omitempty"`
	// Files has the versions of the stack's secrets and configs, by ID.
	Files map[string]uint64 `json:",omitempty"`
	// Changed names the services, secrets and configs that differ from the previous deploy.
	Changed []string `json:",omitempty"`
	// Drift names the services, secrets and configs that were changed between the previous deploy and this one.
	Drift []string `json:",omitempty"`
	// The result depends on Awaits, the services that the client has sent, sorted, and on Rotated, the others that get its new secrets and
	// configs. Unsent are those that only the client's file has. Earlier versions set none of them.
	Awaits, Rotated, Unsent []string `json:",omitempty"`
	// Result is empty until a leader judges the deploy. Why explains a failure, and quotes nothing that a container has printed.
	Result Result `json:",omitempty"`
	Why    string `json:",omitempty"`
	// Retried is when a deploy that had not succeeded was sent again, or has recovered by itself.
	Retried time.Time `json:",omitzero"`
}

// Result is the result of a deploy.
type Result string

// The results. Only Pending, and Failed in the newest deploy of a stack, can still change.
const (
	Pending   Result = "pending"
	RolledOut Result = "rolled_out"
	Failed    Result = "failed"
	Replaced  Result = "replaced" // by another change, before the result was known
)

// Began returns when the attempt began that Result belongs to.
func (o *Deploy) Began() time.Time { return cmp.Or(o.Retried, o.CreatedAt) }

// Revision is the spec that a service had after one or more deploys.
type Revision struct {
	swarm.Meta
	// Digest is a hash of Spec.
	Digest       string
	Spec         swarm.ServiceSpec
	RegistryAuth string `json:",omitempty"`
}

// Kind implements Object.
func (*Deploy) Kind() Kind { return KindDeploy }

// Key implements Object.
func (o *Deploy) Key() string       { return o.ID }
func (o *Deploy) meta() *swarm.Meta { return &o.Meta }
func (o *Deploy) clone() Object     { c := *o; return &c }

// name keeps two deploys of a stack from getting the same number.
func (o *Deploy) name() string { return fmt.Sprintf("%s.%d", o.Stack, o.Number) }

// Kind implements Object.
func (*Revision) Kind() Kind { return KindRevision }

// Key implements Object.
func (o *Revision) Key() string       { return o.Digest }
func (o *Revision) meta() *swarm.Meta { return &o.Meta }
func (o *Revision) clone() Object     { c := *o; return &c }

// byStack is the first index of services, of deploys and of revisions.
const byStack = 0

// Stack returns the name of the service's stack, or "" if it has none.
func (o *Service) Stack() string { return o.Spec.Labels[StackLabel] }

// ServicesOf returns the services of a stack, sorted by ID.
func (v *View) ServicesOf(stack string) []*Service { return serviceTable.in(v).by(byStack, stack) }

// Deploy returns a deploy, or nil if there is none.
func (v *View) Deploy(id string) *Deploy { return deployTable.in(v).get(id) }

// Deploys returns the deploys of all stacks, sorted by ID.
func (v *View) Deploys() []*Deploy { return deployTable.in(v).all() }

// DeploysOf returns the deploys of a stack, oldest first.
func (v *View) DeploysOf(stack string) []*Deploy {
	return slices.SortedFunc(deployTable.in(v).each(byStack, stack), func(a, b *Deploy) int { return cmp.Compare(a.Number, b.Number) })
}

// Deploying reports whether a client is in the middle of sending a stack.
func (v *View) Deploying(stack string) bool {
	return slices.ContainsFunc(v.DeploysOf(stack), func(d *Deploy) bool { return d.Open })
}

// Revision returns a revision, or nil if there is none.
func (v *View) Revision(digest string) *Revision { return revisionTable.in(v).get(digest) }

// Revisions returns the specs in the history of all stacks. A rollback needs their images, secrets and configs.
func (v *View) Revisions() []*Revision { return revisionTable.in(v).all() }

// RevisionsOf returns the specs in the history of a stack.
func (v *View) RevisionsOf(stack string) []*Revision { return revisionTable.in(v).by(byStack, stack) }
