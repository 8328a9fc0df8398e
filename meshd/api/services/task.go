package services

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// taskFilter holds the filters for a list of tasks. It resolves names to IDs and checks the labels of a service
// only once, because the store is locked in the meantime.
type taskFilter struct {
	wire.Filters
	services, nodes map[string]bool
	labelsMatch     map[string]bool // results of matchLabels by service
	upToDate        bool
}

var taskStates = []string{
	"new", "allocated", "pending", "assigned", "accepted", "preparing", "ready", "starting",
	"running", "complete", "shutdown", "failed", "rejected", "remove", "orphaned",
}

func readTaskFilter(v *store.View, f wire.Filters) (taskFilter, error) {
	tf := taskFilter{
		Filters: f, services: map[string]bool{}, nodes: map[string]bool{}, labelsMatch: map[string]bool{},
	}
	if err := f.CheckValues("desired-state", taskStates...); err != nil {
		return tf, err
	}
	if err := checkReferences(v, f); err != nil {
		return tf, err
	}
	for _, ref := range f["service"] {
		s, err := lookup.Service(v, ref)
		if err != nil {
			return tf, err
		}
		tf.services[s.ID] = true
	}
	for _, ref := range f["node"] {
		n, err := lookup.Node(v, ref)
		if err != nil {
			return tf, err
		}
		tf.nodes[n.ID] = true
	}
	for _, on := range f["_up-to-date"] {
		tf.upToDate = tf.upToDate || on == "true" || on == "1"
	}
	return tf, nil
}

// maxSearches is the maximum number of references in a filter that are compared with all services or nodes, because they are neither
// full IDs nor names of services. The store is locked in the meantime.
const maxSearches = 1000

func checkReferences(v *store.View, f wire.Filters) error {
	searches := 0
	for _, ref := range f["service"] {
		if v.Service(ref) == nil && v.ServiceByName(ref) == nil {
			searches++
		}
	}
	for _, ref := range f["node"] {
		if v.Node(ref) == nil {
			searches++
		}
	}
	if searches > maxSearches {
		return fault.Invalid("the filters contain %d short IDs and hostnames, at most %d are allowed; use full IDs", searches, maxSearches)
	}
	return nil
}

// candidates returns the tasks to which the filters must be applied. It uses an index of the store if possible.
func (tf taskFilter) candidates(v *store.View) []*store.Task {
	var out []*store.Task
	switch {
	case !tf.Match("runtime", "container"):
	case len(tf.services) > 0:
		for _, id := range slices.Sorted(maps.Keys(tf.services)) {
			out = append(out, v.TasksOfService(id)...)
		}
	case len(tf.nodes) > 0:
		for _, id := range slices.Sorted(maps.Keys(tf.nodes)) {
			out = append(out, v.TasksOnNode(id)...)
		}
	default:
		out = v.Tasks()
	}
	return out
}

func (tf taskFilter) match(v *store.View, t *store.Task) bool {
	// As in Docker, the list does not contain attachments, although they can be inspected.
	if t.Attached() || len(tf.nodes) > 0 && !tf.nodes[t.NodeID] || !tf.Match("desired-state", string(tasklife.Desired(t))) ||
		!tf.MatchPrefix("id", t.ID) {
		return false
	}
	s := v.Service(t.ServiceID)
	if tf.upToDate && (s == nil || s.SpecVersion != t.SpecVersion || t.Reloading()) {
		return false
	}
	if len(tf.Filters["label"]) > 0 && !tf.matchLabels(t, s) {
		return false
	}
	return len(tf.Filters["name"]) == 0 || tf.MatchPrefix("name", tasklife.Name(v, t))
}

// matchLabels checks the labels of the task's service, or those of the task if the service has been removed.
func (tf taskFilter) matchLabels(t *store.Task, s *store.Service) bool {
	if s == nil {
		return tf.MatchLabels("label", t.Labels)
	}
	match, known := tf.labelsMatch[s.ID]
	if !known {
		match = tf.MatchLabels("label", s.Spec.Labels)
		tf.labelsMatch[s.ID] = match
	}
	return match
}

func (h *Handlers) taskList(w http.ResponseWriter, r *http.Request, c member.Control) error {
	f, err := wire.ParseFilters(r, "id", "name", "label", "service", "node", "desired-state", "_up-to-date", "runtime")
	if err != nil {
		return err
	}
	out, overdue := []swarm.Task{}, map[string][]int{}
	err = lookup.View(c.Store(), func(v *store.View) error {
		tf, err := readTaskFilter(v, f)
		if err != nil {
			return err
		}
		for _, t := range tf.candidates(v) {
			if tf.match(v, t) {
				if !tf.upToDate && pastIdle(v.Service(t.ServiceID), t) { // Docker's client shows errors instead of the progress of a deploy
					overdue[t.ServiceID] = append(overdue[t.ServiceID], len(out))
				}
				out = append(out, view.Task(v, t))
			}
		}
		if tf.upToDate {
			showLackingPrimaries(v, out)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if waker, found := member.Part[member.Waker](c.Parts()); found && len(overdue) > 0 {
		explainAwake(out, overdue, waker.WhyAwake(r.Context(), slices.Collect(maps.Keys(overdue))))
	}
	wire.ReplyList(w, out)
	return nil
}

// showLackingPrimaries shows the tasks of a service without a primary as starting. Docker's client follows a deploy with this list, and
// reports success once all of them have run for the monitor time, even while the update goes on.
func showLackingPrimaries(v *store.View, tasks []swarm.Task) {
	lacking := map[string]string{}
	for i, t := range tasks {
		if t.Labels[label.Role] == "" {
			continue
		}
		if _, known := lacking[t.ServiceID]; !known {
			lacking[t.ServiceID] = primary.Lacking(v, v.Service(t.ServiceID))
		}
		if why := lacking[t.ServiceID]; why != "" {
			tasks[i].Status.State, tasks[i].Status.Err = swarm.TaskStateStarting, why
		}
	}
}

// pastIdle reports whether a task has run for longer than the idle time of its service, and does not say why. s may be nil.
func pastIdle(s *store.Service, t *store.Task) bool {
	if s == nil || s.Spec.Labels[label.Idle] == "" || t.Status.State != swarm.TaskStateRunning || !tasklife.Wanted(t) || t.Hook() {
		return false
	}
	return time.Since(t.UpdatedAt) > elastic.Sleeps(s).After && !t.Why().Has(reasons.StaysAwake)
}

// explainAwake adds to the errors of tasks why their service is awake, because "service ps" shows no other text. overdue has their indexes.
func explainAwake(tasks []swarm.Task, overdue map[string][]int, why map[string]string) {
	for id, indexes := range overdue {
		for _, i := range indexes {
			tasks[i].Status.Err = strings.Trim(why[id]+"; "+tasks[i].Status.Err, "; ")
		}
	}
}

func (h *Handlers) taskInspect(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out swarm.Task
	err := lookup.View(c.Store(), func(v *store.View) error {
		t, err := lookup.Task(v, r.PathValue("id"))
		if err == nil {
			out = view.Task(v, t)
		}
		return err
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}
