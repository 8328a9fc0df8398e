package policy

import (
	"net/http"
	"time"

	"github.com/meshd/meshd/internal/timestamp"
	"github.com/meshd/meshd/meshd/api/dataplane"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/policy/audit"
	"github.com/meshd/meshd/orchestrator/store"
)

func (h handlers) denials(w http.ResponseWriter, r *http.Request, _ member.Control) error {
	if h.Record == nil {
		return dataplane.ErrNoObserver
	}
	service := r.URL.Query().Get("service")
	c, manager := h.Node.Manager()
	if !manager {
		wire.Reply(w, http.StatusOK, audit.DeniedHere(h.Record.Denied(service)))
		return nil
	}
	if service != "" {
		var s *store.Service
		if err := lookup.View(c.Store(), func(v *store.View) (err error) { s, err = lookup.Service(v, service); return err }); err != nil {
			return err
		}
		service = s.Spec.Name
	}
	return h.Queue.Reply(w, r, func() (any, error) { return audit.Denied(r.Context(), c, service), nil })
}

func (h handlers) suggest(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if h.Record == nil {
		return dataplane.ErrNoObserver
	}
	stack := r.URL.Query().Get("stack")
	if stack == "" {
		return fault.Invalid("the query parameter stack is required")
	}
	var since time.Time
	if text := r.URL.Query().Get("since"); text != "" {
		now := time.Now()
		at, err := timestamp.Parse(text, now)
		if err != nil || !at.Before(now) {
			return fault.Invalid("invalid value %q for since: use a duration such as 48h, or a past time such as 2026-01-02T13:23:37Z", text)
		}
		since = at.UTC()
	}
	return h.Queue.Reply(w, r, func() (any, error) { return audit.Suggest(r.Context(), c, h.Record, stack, since) })
}
