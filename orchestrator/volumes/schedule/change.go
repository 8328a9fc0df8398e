package schedule

import (
	"cmp"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// Delay is how long stricter rules wait, since a label may have changed by mistake.
const Delay = 7 * 24 * time.Hour

// Change returns the retention that follows r if a service has asked for other rules at a time.
func Change(r store.Retention, rules string, asked, now time.Time) store.Retention {
	if r.Next != rules {
		r.Next, r.Due = rules, asked.Add(Delay).UTC()
	}
	if next := (store.Retention{Rules: rules}); PolicyOf(r) == PolicyOf(next) || now.After(r.Due) {
		return next
	}
	return r
}

// PolicyOf returns the policy that keeps what the present or the next rules keep. Unknown rules keep all.
func PolicyOf(r store.Retention) Policy {
	p, _ := Parse(cmp.Or(r.Rules, All))
	q, _ := Parse(cmp.Or(r.Next, r.Rules))
	if p == (Policy{}) || q == (Policy{}) {
		return Policy{}
	}
	p.last, p.hours = max(p.last, q.last), max(p.hours, q.hours)
	for i := range p.each {
		p.each[i] = max(p.each[i], q.each[i])
	}
	return p
}
