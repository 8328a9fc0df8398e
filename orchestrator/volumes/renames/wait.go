package renames

import (
	"fmt"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

var adviceToShare = "if both may write at once, give one the label " + label.Volume + "=" + volumes.Shared

// Conflict is a pair of services that both want to write to Data, such as "volume pgdata".
type Conflict struct {
	Service, Former *store.Service
	Data            string
}

// String describes the conflict.
func (c Conflict) String() string {
	return fmt.Sprintf("service %s takes %s from service %s, which is not in its stack file, and two writers could corrupt the data",
		c.Service.Spec.Name, c.Data, c.Former.Spec.Name)
}

// Neighbours reports whether the services seem to share the data on purpose.
func (c Conflict) Neighbours() bool {
	return c.Service.Stack() != c.Former.Stack() && !duplicates(c.Service, c.Former)
}

// Advice names the ways out.
func (c Conflict) Advice() string {
	remove := fmt.Sprintf(`run "meshctl service rm %s"`, c.Former.Spec.Name)
	if c.Former.Stack() != "" && c.Former.Stack() == c.Service.Stack() {
		remove = "deploy with --prune, or " + remove
	}
	return "after a rename, " + remove + "; " + adviceToShare
}

// Conflicts returns what keeps a service from starting until a user acts. A former service without replicas counts, since it may get some.
func Conflicts(v *store.View, s *store.Service) (out []Conflict) {
	for _, id := range s.Succeeds {
		if o := v.Service(id); o != nil {
			if what := contested(v, shared(s, o), &s.Spec.TaskTemplate, &o.Spec.TaskTemplate); what != "" {
				out = append(out, Conflict{s, o, what})
			}
		}
	}
	return out
}

// Gate returns a function that says why a task must not be placed yet, or "" if it may. It is valid as long as v is. Once the former service
// is removed, the node waits for its container.
func Gate(v *store.View) func(*store.Task) string {
	successors := sync.OnceValue(func() map[string][]string {
		out := map[string][]string{}
		for _, s := range v.Services() {
			for _, id := range s.Succeeds {
				out[id] = append(out[id], s.ID)
			}
		}
		return out
	})
	return func(t *store.Task) string {
		s, spec := v.Service(t.ServiceID), v.Spec(t.ServiceID, t.SpecVersion)
		if s == nil || spec == nil || len(volumes.Writable(&spec.Template)) == 0 {
			return ""
		}
		for _, id := range slices.Concat(s.Succeeds, successors()[s.ID]) { // a rollback may give the data back to a former service
			if o := v.Service(id); o != nil {
				if why := waitsFor(v, s, &spec.Template, o); why != "" {
					return why
				}
			}
		}
		return ""
	}
}

// waitsFor returns the status of a task of s that has to wait for the service o, or "".
func waitsFor(v *store.View, s *store.Service, template *swarm.TaskSpec, o *store.Service) string {
	for _, other := range templatesOf(v, o, slices.Contains(s.Succeeds, o.ID)) {
		switch what := contested(v, common(writtenBy(s, template), writtenBy(o, other)), template, other); {
		case what == "":
		case other == &o.Spec.TaskTemplate:
			return fmt.Sprintf("service %s still has %s: %s", o.Spec.Name, what, Conflict{s, o, what}.Advice())
		default:
			return fmt.Sprintf("a task of service %s still has %s: unless an update replaces it, scale that service to 0", o.Spec.Name, what)
		}
	}
	return ""
}

// templatesOf returns the templates of the tasks that a service has on nodes. With future, those of its next tasks come first.
func templatesOf(v *store.View, s *store.Service, future bool) (out []*swarm.TaskSpec) {
	if future {
		out = append(out, &s.Spec.TaskTemplate, &s.Active().TaskTemplate)
	}
	for t := range v.EachTaskOfService(s.ID) {
		counts := future && tasklife.Wanted(t) || tasklife.Placed(t) && placement.Reached(v.Node(t.NodeID))
		if spec := v.Spec(s.ID, t.SpecVersion); spec != nil && counts && !tasklife.Ended(t) && !slices.Contains(out, &spec.Template) {
			out = append(out, &spec.Template)
		}
	}
	return out
}

// Writers returns the services that have data which only one task may write to, in any of their versions.
func Writers(v *store.View) []*store.Service {
	return slices.DeleteFunc(v.Services(), func(s *store.Service) bool {
		return !slices.ContainsFunc(v.SpecsOf(s.ID), func(spec *store.Spec) bool { return len(dataOf(s, &spec.Template)) > 0 })
	})
}

// Twins returns the services of stacks that write to the same data as one that is alike, and are not known to come from the same file.
func Twins(v *store.View) (out []Conflict) {
	all, writers := Writers(v), map[[2]string][]*store.Service{}
	slices.SortStableFunc(all, func(a, b *store.Service) int { return a.CreatedAt.Compare(b.CreatedAt) })
	for _, s := range all {
		for t := range v.EachTaskOfService(s.ID) {
			spec := v.Spec(s.ID, t.SpecVersion)
			if spec == nil || t.Status.State != swarm.TaskStateRunning && !s.Asleep() || !tasklife.Wanted(t) {
				continue
			}
			for _, d := range dataOf(s, &spec.Template) {
				key := [2]string{t.NodeID, d.name}
				i := slices.IndexFunc(writers[key], func(o *store.Service) bool { return o != s && alike(o, s) && (s.SentIn == "" || s.SentIn != o.SentIn) })
				if i >= 0 && s.Stack() != "" {
					out = append(out, Conflict{s, writers[key][i], d.String()})
				}
				writers[key] = append(writers[key], s)
			}
		}
	}
	return slices.CompactFunc(out, func(a, b Conflict) bool { return a.Service == b.Service })
}
