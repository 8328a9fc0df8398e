// Package problems maintains the list of a cluster's current problems. "meshctl doctor", the dashboard, the metrics and the alerts all read
// this one list.
//
//	changes in the store ► checks ► findings ► delays, root causes (list.go) ► store.Problem ► alerts
//
// [Loop] runs the checks on the leader. It lists a finding once that has lasted long enough, and groups findings under their root cause.
// The result is in the replicated store, so all managers show the same list, and a problem keeps its start time when the leader changes.
// [Current] and [Show] read the list.
//
// Package check defines the type of a check, and package checks has the checks of the core.
package problems

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/store"
)

// Current returns the open problems, the most urgent and the newest first. Without a leader, they are those that the last one knew.
func Current(v *store.View) []*store.Problem {
	all := slices.Clone(v.Problems())
	slices.SortFunc(all, func(a, b *store.Problem) int {
		return cmp.Or(b.Severity.Rank()-a.Severity.Rank(), b.Since.Compare(a.Since), cmp.Compare(a.Cause, b.Cause))
	})
	return all
}

// Summary returns the cause of a problem and its first effects in one line.
func Summary(p *store.Problem) string {
	const named = 5
	parts := []string{p.Cause}
	for _, e := range p.Effects[:min(len(p.Effects), named)] {
		parts = append(parts, e.Says)
	}
	if more := len(p.Effects) - named; more > 0 {
		parts = append(parts, phrase.Count(more, "further effect"))
	}
	return strings.Join(parts, "; ")
}
