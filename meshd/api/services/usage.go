package services

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/orchestrator/store"
)

// serviceUsage returns how much processor time and memory services use.
func (h *Handlers) serviceUsage(w http.ResponseWriter, r *http.Request, c member.Control) error {
	q, err := usageQuery(r, c.Store())
	if err != nil {
		return err
	}
	return h.Queue.Reply(w, r, func() (any, error) { return collectUsage(r.Context(), c.Store(), c.Nodes(), q), nil })
}

// serviceRequests returns the rate, errors and latency of the requests to services.
func (h *Handlers) serviceRequests(w http.ResponseWriter, r *http.Request, c member.Control) error {
	q, err := usageQuery(r, c.Store())
	if err != nil {
		return err
	}
	if q.History {
		return fault.Invalid("requests have no history: use the metrics")
	}
	return h.Queue.Reply(w, r, func() (any, error) { return collectRequests(r.Context(), c.Store(), c.Nodes(), q.Service), nil })
}

func usageQuery(r *http.Request, from *store.Store) (usage.Query, error) {
	service, task := r.URL.Query().Get("service"), r.URL.Query().Get("task")
	q := usage.Query{History: wire.IsSet(r, "history")}
	switch {
	case q.History && service == "":
		return q, fault.Invalid("the parameter history needs the parameter service")
	case task != "" && !q.History:
		return q, fault.Invalid("the parameter task needs the parameter history")
	case service == "":
		return q, nil
	}
	err := lookup.View(from, func(v *store.View) error {
		s, err := lookup.Service(v, service)
		if err != nil {
			return err
		}
		q.Service = s.ID
		if task == "" {
			return nil
		}
		if t := v.Task(task); t == nil || t.ServiceID != s.ID {
			return fault.New(http.StatusNotFound, "service %s has no task with the ID %s", s.Spec.Name, task)
		}
		q.Tasks = []string{task}
		return nil
	})
	return q, err
}
