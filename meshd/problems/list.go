package problems

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/store"
)

// Limits of the list, which is in the memory and the log of every manager.
const (
	maxPerCheck = 200
	// minPerStack problems of each stack are listed in any case, so that no other stack can crowd them out.
	minPerStack = 5
	maxEffects  = 500
	// maxText and maxBrief are in bytes.
	maxText, maxBrief = 1500, 200
)

// fold turns findings into problems: those that have a cause become its effects. due reports whether a finding has lasted long enough
// to be listed, and may set its beginning. It also sees those that are hidden behind a cause.
func fold(v *store.View, findings []check.Finding, due func(f *check.Finding, hidden bool) bool) []*store.Problem {
	slices.SortFunc(findings, func(a, b check.Finding) int {
		return cmp.Or(b.Severity.Rank()-a.Severity.Rank(), cmp.Compare(a.Subject.Name, b.Subject.Name), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Cause, b.Cause))
	})
	byID := map[string]*check.Finding{}
	for i, f := range slices.Backward(findings) {
		byID[f.ID] = &findings[i]
	}
	var list []*store.Problem
	effects := map[string][]store.Effect{}
	for i := range findings {
		f := &findings[i]
		if byID[f.ID] != f {
			continue // another check sees the same problem as more urgent
		}
		switch root := rootCause(v, byID, f); {
		case !due(f, root != f):
		case root == f:
			p := f.Problem
			p.Cause, p.Advice, p.Output = oneLine(p.Cause, maxText), oneLine(p.Advice, maxText), oneLine(p.Output, maxText)
			list = append(list, &p)
		case f.Severity != store.SeverityNote && len(effects[root.ID]) < maxEffects:
			effects[root.ID] = append(effects[root.ID], store.Effect{ID: f.ID, Subject: f.Subject, Severity: f.Severity, Says: oneLine(cmp.Or(f.Brief, f.Cause), maxBrief)})
		}
	}
	for _, p := range list {
		if p.Effects = effects[p.ID]; len(p.Effects) > 0 && p.Effects[0].Severity.Rank() > p.Severity.Rank() {
			p.Severity = p.Effects[0].Severity
		}
	}
	return bounded(v, list)
}

// rootCause follows the causes of a finding, and returns the last. A problem that is listed already was there before any cause that
// appears now. It stays, because its removal would count as an all-clear.
func rootCause(v *store.View, byID map[string]*check.Finding, f *check.Finding) *check.Finding {
	const maxChain = 8
	at := f
	for range maxChain {
		i := slices.IndexFunc(at.CausedBy, func(id string) bool { return mayHide(byID[id], f) })
		if i < 0 || v.Problem(at.ID) != nil {
			return at
		}
		at = byID[at.CausedBy[i]]
	}
	return f // the causes form a circle
}

// mayHide reports whether a finding may become an effect of a cause, which may be nil. The operators of a stack can silence its problems,
// so these hide nothing outside of it.
func mayHide(cause, f *check.Finding) bool {
	return cause != nil && cause.Severity != store.SeverityNote && (cause.Subject.Stack == "" || cause.Subject.Stack == f.Subject.Stack)
}

// bounded replaces the problems that a check has too many of with one that counts them. Those that are listed already stay.
func bounded(v *store.View, list []*store.Problem) (out []*store.Problem) {
	type group struct {
		check    string
		severity store.Severity
	}
	count, ofStack := map[group]int{}, map[string]int{}
	for _, listed := range []bool{true, false} {
		for _, p := range list {
			if g := (group{p.Check, p.Severity}); listed == (v.Problem(p.ID) != nil) {
				ofStack[p.Subject.Stack]++
				if count[g]++; listed || count[g] <= maxPerCheck || p.Subject.Stack != "" && ofStack[p.Subject.Stack] <= minPerStack {
					out = append(out, p)
				}
			}
		}
	}
	for _, p := range out {
		count[group{p.Check, p.Severity}]--
	}
	for g, more := range count {
		if more > 0 {
			out = append(out, &store.Problem{
				ID: check.ID(store.KindCluster, store.ClusterID, g.check, "more "+string(g.severity)), Subject: check.OfCluster(),
				Check: g.check, Reason: catalog.TooMany, Severity: g.severity,
				Cause: fmt.Sprintf("the check %q has found %d more problems than the list holds", g.check, more), Advice: "solve those that are listed, and the others will appear",
			})
		}
	}
	return out
}

// oneLine shortens a text, and replaces the characters that could control a terminal or forge a further line.
func oneLine(text string, limit int) string {
	if len(text) > limit {
		text = strings.ToValidUTF8(text[:limit], "") + "…"
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
