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
	"time"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/problems/judge"
	"github.com/meshd/meshd/orchestrator/store"
)

// Stored reports whether the cluster is at a level at which the leader stores the list.
func Stored(v *store.View) bool { return v.Level() >= store.LevelMarks }

// Current returns the open problems, the most urgent and the newest first. Without a leader, they are those that the last one knew.
// Unless the list is Stored, it judges the whole state, without delays.
func Current(v *store.View, now time.Time) []*store.Problem {
	all := slices.Clone(v.Problems())
	if !Stored(v) {
		c := judge.Case{View: v, Now: now}
		for _, j := range judge.All() {
			for _, key := range allKeys(j, v) {
				j.Find(&c, key)
			}
		}
		all = fold(v, c.Findings, func(*judge.Finding, bool) bool { return true })
	}
	slices.SortFunc(all, func(a, b *store.Problem) int {
		return cmp.Or(b.Severity.Rank()-a.Severity.Rank(), b.Since.Compare(a.Since), cmp.Compare(a.Cause, b.Cause))
	})
	return all
}

func allKeys(j judge.Judge, v *store.View) []string {
	if j.Keys == nil {
		return []string{""}
	}
	return j.Keys(v)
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
