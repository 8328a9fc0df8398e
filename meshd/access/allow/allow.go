// Package allow checks the specs that a user with the role deployer writes against an allowlist.
//
// [Service], [Template], [Network] and [File] check one object each. fields.go and labels.go have a decision for each field and label, and
// reject everything that they do not list. An admin can grant a stack more, such as host names, ports, images and host paths; see [Grant].
//
// An admin may also have added settings to a service that its deployers could not set. There are two cases:
//
//   - The setting gives privileges to the service's code, as a capability does. Deployers can then neither change the service nor run
//     commands in it; see [Confined].
//   - The setting only affects what meshd does around the tasks, as a log driver does. Deployers may then keep it unchanged.
package allow

import (
	"cmp"
	"reflect"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Service returns an error unless a deployer may replace old, which is nil for a new service, with next. It includes Confined for old,
// Limits and Image. v must not have next yet.
func Service(v *store.View, stack string, old, next *store.Service) error {
	c := newCheck(v, stack, next)
	c.change(old)
	c.routes(&next.Spec)
	c.limits(old, next)
	return c.result("service " + next.Spec.Name)
}

// change checks c.service, except for its routes and its size.
func (c *check) change(old *store.Service) {
	running, s := &check{}, &c.service.Spec
	if old != nil {
		// It is not enough that the new spec is confined. Labels such as mesh.backup.before also act on the tasks of old.
		if running, c.before = confinement(c.v, old), &old.Spec; len(running.refusals) > 0 {
			c.refuse("it %s: %s", beyond, strings.Join(running.refusals, "; "))
			return
		}
	}
	c.spec(s)
	c.ports(s)
	c.names(s)
	c.containerName(s)
	c.image(containerOf(&s.TaskTemplate).Image)
	for _, h := range order.Hooks(c.service) {
		c.image(h.Image)
	}
	c.include(running, "the running version")
}

const beyond = "reaches beyond its stack, so only an admin can change or enter it"

// Confined returns an error if an admin has given the code of a service more power than its deployers could. They must not control that
// code, by an update, a command or a config. Earlier versions count while they have tasks.
func Confined(v *store.View, s *store.Service) error {
	c := confinement(v, s)
	if len(c.refusals) > 0 {
		return c.result("service " + s.Spec.Name + " " + beyond)
	}
	return c.result("service " + s.Spec.Name + " has more than its stack is granted")
}

func confinement(v *store.View, s *store.Service) *check {
	c := newCheck(v, owner.Of(v.Whole(), s), s)
	c.stored = true
	for _, spec := range s.PossibleSpecs() {
		c.before = spec
		c.spec(spec)
	}
	seen := map[uint64]bool{s.SpecVersion: true}
	for t := range c.v.EachTaskOfService(s.ID) {
		if seen[t.SpecVersion] || tasklife.Ended(t) {
			continue
		}
		seen[t.SpecVersion] = true
		if version := c.v.Spec(s.ID, t.SpecVersion); version != nil {
			c.before = &swarm.ServiceSpec{TaskTemplate: version.Template}
			c.template(&version.Template)
		}
	}
	return c
}

// Template returns an error unless a deployer may run a hook or a one-off command of a service. It includes Confined.
func Template(v *store.View, stack string, s *store.Service, t *swarm.TaskSpec) error {
	c := newCheck(v, stack, s)
	c.before, c.hook = &s.Spec, true
	c.template(t)
	c.image(containerOf(t).Image)
	if containerOf(t).Labels[label.OneOff] != "" {
		c.roomForCommand(t)
	}
	return cmp.Or(Confined(v, s), c.result("command of service "+s.Spec.Name))
}

// Network returns an error unless a deployer may create a network.
func Network(v *store.View, stack string, n *store.Network) error {
	c := newCheck(v, stack, nil)
	c.network(n)
	return c.result("network " + n.Spec.Name)
}

// File returns an error unless a deployer may write a secret or a config. The caller checks to which stack it belongs.
func File(o store.Object) error {
	var c check
	var a swarm.Annotations
	switch o := o.(type) {
	case *store.Secret:
		a = o.Spec.Annotations
		c.fields(reflect.ValueOf(o.Spec))
	case *store.Config:
		a = o.Spec.Annotations
		c.fields(reflect.ValueOf(o.Spec))
	default:
		c.forAdmins("this kind of object")
	}
	c.stack = a.Labels[store.StackLabel]
	c.labels(label.Place("a "+o.Kind()), a.Labels, nil)
	return c.result(string(o.Kind()) + " " + a.Name)
}

// Limits returns an error if the change of a service takes its stack beyond its limits. v must have the other services as they will be.
func Limits(v *store.View, stack string, old, next *store.Service) error {
	c := newCheck(v, stack, next)
	c.limits(old, next)
	return c.result("service " + next.Spec.Name)
}

// check collects the refusals for one object, so that a user can ask for all grants at once.
type check struct {
	v       *store.View
	stack   string
	granted *store.Stack
	service *store.Service
	// before has the values that may be kept.
	before *swarm.ServiceSpec
	// stored is set if the spec is in effect already, and hook if meshd has derived the template.
	stored, hook bool

	// refusals has what no grant gives.
	refusals []string
	needs    []need
}

func newCheck(v *store.View, stack string, s *store.Service) *check {
	v = v.Whole()
	return &check{v: v, stack: stack, granted: cmp.Or(v.Stack(stack), &store.Stack{Name: stack}), service: s, before: &swarm.ServiceSpec{}}
}

func (c *check) owns(o store.Object) bool { return c.stack != "" && owner.Of(c.v, o) == c.stack }

// among reports whether a list that is separated by spaces has a word.
func among(word, list string) bool {
	for w := range strings.FieldsSeq(list) {
		if w == word {
			return true
		}
	}
	return false
}
