package checks

import (
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/store"
)

// labelCheck reports the labels without effect on the objects of one kind. One that may belong to another program is only a note.
func labelCheck[T interface {
	comparable
	store.Object
}](all func(*store.View) []T, get func(*store.View, string) T, subject func(T) store.Subject) check.Check {
	j := check.Tracked(func(e store.Event, touch func(string)) {
		if o, ok := e.Object().(T); ok && !e.Unchanged() {
			touch(o.Key())
		}
	}, func(q *check.Case, key string) {
		var gone T
		if o := get(q.View, key); o != gone {
			checkLabels(q, o, subject(o))
		}
	})
	j.Keys = func(v *store.View) []string { return check.KeysOf(all(v)) }
	return j
}

func checkLabels(q *check.Case, o store.Object, of store.Subject) {
	for _, m := range lint.Object(o) {
		f := q.Warn(of, "labels", catalog.LabelIgnored, strings.TrimSpace(string(of.Kind)+" "+of.Name)+": "+m.Says,
			strings.ReplaceAll(m.Advice, "`", "'"))
		if f.Item = m.Says; m.Foreign {
			f.Severity = store.SeverityNote
		}
	}
}

func checkClusterLabels(q *check.Case) {
	q.Reads(store.KindCluster)
	checkLabels(q, q.Cluster(), check.OfCluster())
}

func ofNetwork(o *store.Network) store.Subject { return annotated(o, o.Spec.Annotations) }
func ofSecret(o *store.Secret) store.Subject   { return annotated(o, o.Spec.Annotations) }
func ofConfig(o *store.Config) store.Subject   { return annotated(o, o.Spec.Annotations) }

func annotated(o store.Object, a swarm.Annotations) store.Subject {
	return store.Subject{Kind: o.Kind(), ID: o.Key(), Name: a.Name, Stack: a.Labels[store.StackLabel]}
}
