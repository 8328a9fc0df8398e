// Package preview computes what a deploy or a drain would do, without changing the cluster.
//
// It works on a draft, which is a private copy of the store. [Compare] lists the objects that differ between the store and a draft. [Plan]
// also runs the leader's control loops on the draft, to predict the effects on tasks. [Drain] does the same for a node that is to be
// drained.
package preview

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// states are the views before and after a deploy. They share the objects to which it has not written.
type states struct{ before, after *store.View }

func both(before, after *store.Store, fn func(states)) {
	before.View(func(b *store.View) { after.View(func(a *store.View) { fn(states{b, a}) }) })
}

// Compare returns the objects that differ between a state and a draft of it, without their tasks.
func Compare(before, after *store.Store) (p report.Plan) {
	both(before, after, func(s states) { p.Objects = slices.DeleteFunc(s.objects(), silent) })
	return p
}

// silent reports whether there is nothing to say about an object.
func silent(o report.ObjectPlan) bool {
	return o.Action == report.Keep && len(o.Notes)+len(o.Unplaced) == 0
}

// objects returns the objects to which the deploy has written, sorted by kind and name.
func (s states) objects() (out []report.ObjectPlan) {
	for _, o := range s.after.Networks() {
		if s.before.Network(o.ID) == nil {
			out = append(out, planOf(report.Create, o, o.Spec.Name))
		}
	}
	for _, o := range s.after.Secrets() {
		out = append(out, s.file(o)...)
	}
	for _, o := range s.after.Configs() {
		out = append(out, s.file(o)...)
	}
	for _, o := range s.after.Services() {
		if old := s.before.Service(o.ID); old != o {
			out = append(out, s.service(old, o))
		}
	}
	for _, o := range s.before.Services() {
		if s.after.Service(o.ID) == nil {
			p := planOf(report.Remove, o, o.Spec.Name)
			p.Fields = changes(outline(o.Spec), nil)
			out = append(out, p)
		}
	}
	slices.Concat(secretsIn(s.before), secretsIn(s.after)).hide(out)
	slices.SortFunc(out, byKindAndName)
	return out
}

func byKindAndName(a, b report.ObjectPlan) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
}

const newContent = "the content changes"

func planOf(action string, o store.Object, name string) report.ObjectPlan {
	return report.ObjectPlan{Action: action, Kind: string(o.Kind()), Name: name}
}

// file returns the change of a secret or a config, if it has one. It says nothing about the data, not even its size.
func (s states) file(o store.Object) []report.ObjectPlan {
	p := planOf(report.Create, o, history.FileName(s.after, o.Key()))
	old, _ := s.before.Payload(o.Key())
	if old == o {
		return nil
	}
	if old != nil {
		p.Action, p.Fields = report.Update, changes(fileLabels(old), fileLabels(o))
		if !store.ContentOf(old).Equal(store.ContentOf(o)) {
			p.Notes = []string{newContent}
		} else if len(p.Fields) == 0 {
			return nil
		}
	}
	return []report.ObjectPlan{p}
}

func fileLabels(o store.Object) fields {
	f := fields{}
	switch o := o.(type) {
	case *store.Secret:
		f.add("Labels", o.Spec.Labels)
	case *store.Config:
		f.add("Labels", o.Spec.Labels)
	}
	return f
}

// service returns the change of a service. old is nil if it is new.
func (s states) service(old, next *store.Service) report.ObjectPlan {
	p := planOf(report.Create, next, next.Spec.Name)
	p.Notes = orderNotes(next)
	if old == nil {
		p.Fields = changes(nil, outline(next.Spec))
		return p
	}
	p.Action, p.Fields = report.Update, changes(fieldsOf(s.before, old.Spec), fieldsOf(s.after, next.Spec))
	p.Notes = append(p.Notes, fileNotes(s.after, old.Spec, next.Spec)...)
	if !reflect.DeepEqual(old.JobStatus, next.JobStatus) {
		p.Notes = append(p.Notes, "the job runs again")
	}
	slices.Sort(p.Notes)
	switch {
	case len(p.Fields) > 0, old.SpecVersion != next.SpecVersion:
	case services.Paused(old):
		p.Notes = append(p.Notes, "its paused update is tried again")
	case tasklife.IsJob(next.Spec.Mode), order.Waits(old), !order.Waits(next):
		p.Action = report.Keep
	}
	return p
}

// fileNotes names the secrets and configs of which two specs have different versions.
func fileNotes(v *store.View, old, next swarm.ServiceSpec) (out []string) {
	files := store.FileVersionsOf(old.TaskTemplate)
	for id, number := range store.FileVersionsOf(next.TaskTemplate) {
		if was, used := files[id]; used && was != number {
			out = append(out, "gets the changed content of "+cmp.Or(history.FileName(v, id), id))
		}
	}
	slices.Sort(out)
	return out
}

// orderNotes says what happens before the new version of a service starts.
func orderNotes(s *store.Service) (out []string) {
	if !order.Waits(s) {
		return nil
	}
	if after := s.Spec.Labels[label.After]; after != "" {
		out = append(out, "first waits for "+after)
	}
	if len(order.Hooks(s)) > s.Hold.Done {
		out = append(out, "runs its pre-start hook")
	}
	if order.Once(&s.Spec) {
		out = append(out, "runs once")
	}
	return out
}
