package doctor

import (
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/stacks"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func listProblems(r member.Request) ([]report.OpenProblem, error) {
	var all report.Problems
	c := r.Control
	stack, hasLeader, mistyped := r.URL.Query().Get("stack"), member.Barrier(r.Context(), c) == nil, false
	c.Store().View(func(v *store.View) {
		all = problems.Show(v, hasLeader, c.Trouble(), stack)
		mistyped = stack != "" && hasLeader && !slices.ContainsFunc(v.Services(), func(s *store.Service) bool { return s.Stack() == stack })
	})
	if mistyped { // an empty list would say that all is well
		return nil, fault.NotFound("stack", stack)
	}
	return all, nil
}

func (h *Handlers) silence(r member.Request, req report.SilenceRequest) (report.Silence, error) {
	const year = 365 * 24 * time.Hour
	d, err := tick.ParseDuration(req.For)
	if err != nil || d <= 0 || d > year {
		return report.Silence{}, fault.Invalid("invalid duration %q: use a time such as 30m, 12h or 7d, up to a year", req.For)
	}
	out, by := report.Silence{Until: time.Now().Add(d).UTC()}, stacks.Author(r.Request, h.Node, r.Control)
	err = store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		p, err := byPrefix(tx.Visible().Problems(), "open problem", r.ID())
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
	})
	return out, err
}

func unsilence(r member.Request, none endpoint.None) (endpoint.None, error) {
	return none, store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		s, err := byPrefix(tx.Visible().Silences(), "silenced problem", r.ID())
		if err == nil {
			tx.Remove(s)
		}
		return err
	})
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
