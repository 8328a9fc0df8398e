package scope

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
)

// service lets operators restart and scale any service of their stacks. All other specs, also those of rollbacks, pass the allow list.
func (w write) service(e store.Event) error {
	old, _ := e.Old.(*store.Service)
	next, _ := e.New.(*store.Service)
	role, s := access.Deployer, cmp.Or(old, next)
	operated := e.Action == store.Update && sameCode(old.Spec, next.Spec)
	mayRollBack := w.user.Role != access.Deployer && e.Action == store.Update && old.PreviousSpec != nil // a deployer needs no comparison
	if operated || mayRollBack && sameCode(untranslated(*old.PreviousSpec), untranslated(next.Spec)) {
		role = access.Operator
	}
	if err := w.labeled(e, role, s.Spec.Name); err != nil || next == nil {
		return err
	}
	if operated {
		return cmp.Or(allow.Limits(w.v, s.Stack(), old, next), w.succession(old, next))
	}
	err := cmp.Or(allow.Service(w.v, s.Stack(), old, next), w.succession(old, next))
	confine(old, next)
	if err == nil && old != nil && next.PreviousSpec != nil && !sameCode(*next.PreviousSpec, old.Spec) { // a failure may bring that one back
		return w.confined(old, next.PreviousSpec)
	}
	return err
}

// sameCode reports whether two specs differ at most in replicas, restarts and the versions of their files.
func sameCode(a, b swarm.ServiceSpec) bool {
	for _, s := range []*swarm.ServiceSpec{&a, &b} {
		s.TaskTemplate, s.Labels = store.WithFileVersions(s.TaskTemplate, ""), stopped.CopyLabels(s.Labels, nil)
		s.Mode, s.TaskTemplate.ForceUpdate = swarm.ServiceMode{}, 0 // no update changes the kind of mode
	}
	encode := func(s *swarm.ServiceSpec) []byte {
		data, _ := json.Marshal(s) // the spec has arrived as JSON
		return data
	}
	return reflect.DeepEqual(&a, &b) || bytes.Equal(encode(&a), encode(&b)) // the latter ignores empty fields
}

func untranslated(s swarm.ServiceSpec) swarm.ServiceSpec {
	s.Labels = label.WithoutTranslated(s.Labels)
	return s
}

// succession refuses what looks like the rename of another stack's service, whose tasks would have to wait for this one.
func (w write) succession(old, next *store.Service) error {
	for _, id := range next.Succeeds {
		if o := w.v.Service(id); o != nil && o.Stack() != next.Stack() && (old == nil || !slices.Contains(old.Succeeds, id)) {
			return w.forAdmins("giving " + next.Spec.Name + " the data of a service outside its stack")
		}
	}
	return nil
}

// confined is allow.Confined for one spec of a service.
func (w write) confined(s *store.Service, spec *swarm.ServiceSpec) error {
	with := *s
	with.Spec = *spec
	return allow.Confined(w.v, &with)
}

// template accepts the version of a service that is checked itself, and one-off commands.
func (w write) template(e store.Event, t *store.Spec) error {
	if s, found := w.changed(t.ServiceID).(*store.Service); found && !t.Hook && s.SpecVersion == t.Number {
		return nil
	}
	if s := w.v.Service(t.ServiceID); s != nil && t.Hook && e.Action == store.Create {
		return cmp.Or(Need(w.user, access.Deployer, s.Stack(), "a one-off command"), allow.Template(w.v, s.Stack(), s, &t.Template))
	}
	return w.forAdmins("changing a task template")
}

// file checks a secret or a config. The leader rolls new data out unchecked, and the proxy finds secrets by name.
func (w write) file(e store.Event, name string) error {
	err := w.labeled(e, access.Deployer, name)
	if err == nil && e.New != nil {
		err = allow.File(e.New)
	}
	if err != nil || e.Action == store.Update && store.ContentOf(e.Old).Equal(store.ContentOf(e.New)) {
		return err
	}
	o := e.Object()
	what, secret := string(o.Kind())+" "+name, o.Kind() == store.KindSecret
	if secret && w.v.Cluster().Spec.Labels[label.ACMEBinding] == name {
		return w.forAdmins("changing " + what + ", which the swarm uses,")
	}
	return w.reaches(what, func(spec *swarm.ServiceSpec) bool {
		_, mounts := store.FileVersionsOf(spec.TaskTemplate)[o.Key()]
		return mounts || secret && slices.Contains(route.Secrets(spec.Labels), name)
	})
}

// reaches returns an error if data would reach a service that the user could not deploy, now or after a rollback.
func (w write) reaches(what string, uses func(*swarm.ServiceSpec) bool) error {
	for _, s := range w.v.Services() {
		for _, spec := range []*swarm.ServiceSpec{&s.Spec, s.PreviousSpec} {
			switch {
			case spec == nil || !uses(spec):
			case s.Stack() == "" || !w.user.Covers(s.Stack()):
				return w.forAdmins("changing " + what + ", which a service outside the stack uses,")
			default:
				if err := w.confined(s, spec); err != nil {
					return fmt.Errorf("cannot change %s, which the current or previous version of a service uses: %w", what, err)
				}
			}
		}
	}
	return nil
}

// operation lets deployers back up, restore and import their volumes, and cancel that.
func (w write) operation(e store.Event, op *store.VolumeOp) error {
	stack, s := w.stackOf(e, op), w.v.ServiceByName(op.Service)
	switch {
	case e.New == nil, op.Action == store.MoveVolumes:
		return w.forAdmins("changing a " + string(op.Action))
	case stack == "", s != nil && s.Stack() != stack:
		return w.forAdmins("this " + string(op.Action) + ", which includes a volume or a service outside the stack,")
	}
	if err := Need(w.user, access.Deployer, stack, "this "+string(op.Action)); err != nil || op.Action == store.BackUpVolumes {
		return err
	}
	return Fill(w.v, w.user, op.Volumes)
}

// record claims new volumes, and those of the changed services. It also writes their stack's grants, so that concurrent changes
// cannot pass its limits together.
func (w write) record(tx *store.Tx) error {
	had, wants := map[string][]string{}, map[string][]string{}
	for _, e := range w.changes {
		if s, ok := e.Object().(*store.Service); ok && s.Stack() != "" {
			old, _ := e.Old.(*store.Service)
			had[s.Stack()], wants[s.Stack()] = append(had[s.Stack()], owner.Mounted(old)...), append(wants[s.Stack()], owner.Mounted(s)...)
		} else if t, ok := e.New.(*store.Spec); ok && t.Hook { // a one-off command may have further volumes
			old := w.v.Service(t.ServiceID)
			s := *old
			s.Spec.TaskTemplate = t.Template
			had[s.Stack()], wants[s.Stack()] = append(had[s.Stack()], owner.Mounted(old)...), append(wants[s.Stack()], owner.Mounted(&s)...)
		} else if op, ok := e.New.(*store.VolumeOp); ok && owner.Of(w.v, op) == "" { // it creates a volume
			wants[w.stackOf(e, op)] = op.Volumes
		}
	}
	for stack := range wants {
		if err := owner.RecordVolumes(tx, stack, had[stack], wants[stack]); err != nil {
			return err
		}
		if grants := tx.Stack(stack); grants != nil {
			tx.Update(grants)
		}
	}
	return nil
}
