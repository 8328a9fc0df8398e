// Package problems keeps the one list of what is wrong in a cluster. Doctor, the dashboard, the metrics and the messages only show it.
//
//	changes of the store ► judge ► findings ► delays, causes (list.go) ► store.Problem ► notify
//
// The leader runs the judges and stores the result. So all managers show the same list, and a problem keeps its beginning when the leader
// changes.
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
