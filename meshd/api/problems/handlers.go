// Package problems handles the requests that list and silence problems.
package problems

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/stacks"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Routes returns the routes of the handlers.
func Routes(n member.Node) []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, report.ProblemsPath, member.Unsynced(n, list), access.View),
		wire.NewRoute(http.MethodPost, report.ProblemsPath+"/*/silence", member.OnManager(n, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
			return silence(w, r, c, stacks.Author(r, n, c))
		}), access.Operate),
		wire.NewRoute(http.MethodPost, report.ProblemsPath+"/*/unsilence", member.OnManager(n, unsilence), access.Operate),
	}
}

func list(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var all report.Problems
	stack, hasLeader, mistyped := r.URL.Query().Get("stack"), member.Barrier(r.Context(), c) == nil, false
	c.Store().View(func(v *store.View) {
		all = problems.Show(v, hasLeader, c.Trouble(), stack)
		mistyped = stack != "" && hasLeader && !slices.ContainsFunc(v.Services(), func(s *store.Service) bool { return s.Stack() == stack })
	})
	if mistyped { // an empty list would say that all is well
		return fault.NotFound("stack", stack)
	}
	wire.ReplyList(w, all)
	return nil
}

func silence(w http.ResponseWriter, r *http.Request, c member.Control, by string) error {
	var req report.SilenceRequest
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	const year = 365 * 24 * time.Hour
	d, err := tick.ParseDuration(req.For)
	if err != nil || d <= 0 || d > year {
		return fault.Invalid("invalid duration %q: use a time such as 30m, 12h or 7d, up to a year", req.For)
	}
	out := report.Silence{Until: time.Now().Add(d).UTC()}
	if err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		p, err := byPrefix(tx.Visible().Problems(), "open problem", r.PathValue("id"))
		if err != nil {
			return err
		}
		s := &store.Silence{ProblemID: p.ID, Until: out.Until, Severity: p.Severity, By: by}
		if old := tx.Silence(p.ID); old != nil {
			s.Meta = old.Meta
		}
		out.ID = p.ID
		tx.Save(s)
		return nil
	}); err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}

func unsilence(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		s, err := byPrefix(tx.Visible().Silences(), "silenced problem", r.PathValue("id"))
		if err == nil {
			tx.Remove(s)
		}
		return err
	}); err != nil {
		return err
	}
	return wire.ReplyOK(w)
}

func byPrefix[T store.Object](all []T, kind, prefix string) (none T, _ error) {
	all = slices.DeleteFunc(slices.Clone(all), func(o T) bool { return !strings.HasPrefix(o.Key(), prefix) })
	switch len(all) {
	case 0:
		return none, fault.NotFound(kind, prefix)
	case 1:
		return all[0], nil
	}
	return none, fault.Invalid("%d problems begin with %s: give more of the ID", len(all), prefix)
}
