package preview

import (
	"slices"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
)

// Between returns the differences between two deploys in the history of a stack.
func Between(v *store.View, from, to *store.Deploy) (p report.Plan) {
	for id, number := range to.Files {
		was, existed := from.Files[id]
		if o, _ := v.Payload(id); o != nil && (!existed || was != number) {
			file := planOf(report.Create, o, history.FileName(v, id))
			if existed {
				file.Action, file.Notes = report.Update, []string{newContent}
			}
			p.Objects = append(p.Objects, file)
		}
	}
	service := func(action, name string, old, next fields, notes ...string) {
		p.Objects = append(p.Objects, report.ObjectPlan{Action: action, Kind: string(store.KindService), Name: name, Fields: changes(old, next), Notes: notes})
	}
	for name, digest := range to.Services {
		switch old, next := v.Revision(from.Services[name]), v.Revision(digest); {
		case old == nil:
			service(report.Create, name, nil, outline(next.Spec))
		case old != next:
			service(report.Update, name, fieldsOf(v, old.Spec), fieldsOf(v, next.Spec), fileNotes(v, old.Spec, next.Spec)...)
		}
	}
	for name, digest := range from.Services {
		if to.Services[name] == "" {
			service(report.Remove, name, outline(v.Revision(digest).Spec), nil)
		}
	}
	secretsIn(v).hide(p.Objects)
	slices.SortFunc(p.Objects, byKindAndName)
	return p
}
