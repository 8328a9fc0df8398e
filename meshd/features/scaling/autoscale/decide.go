// Package autoscale adjusts the number of replicas to the load, for services with the label mesh.scale.
//
// On the leader, [Run] polls the nodes, and the pure function decide chooses the number. Run writes it into the stored spec, so all other
// code treats it like a number that a user has set. The history of the load is only in memory, so a new leader observes a whole window
// before it scales a service down.
package autoscale

import (
	"fmt"
	"math"
	"time"

	"github.com/meshd/meshd/orchestrator/label/elastic"
)

const (
	// A service grows at once if two samples exceed its target by the factor surge. One busy core at the default target does that.
	// Less than that must hold on average over riseWindow.
	surge, riseWindow = 1.4, 15 * time.Second
	// A service shrinks to what the highest load of fallWindow needs.
	fallWindow = 5 * time.Minute
	// settle is the time without shrinking after a missing report or an update.
	settle = 30 * time.Second
	// drainCheck is the time in which a backlog must fall below the share drained, or the service doubles.
	drainCheck, drained = 5 * time.Second, 0.95
	// catchUp is how long the averages of nodes may still rise after a step. maxStart limits the wait for new tasks.
	catchUp, maxStart = 4 * time.Second, time.Minute
	// warmUp is the time between steps by CPU. Programs are busy while they start, which must not order further ones.
	warmUp = 15 * time.Second
)

// sample is what the leader knows about a service at one moment.
type sample struct {
	at time.Time
	// load is the sum over all nodes.
	load              float64
	replicas, serving int
	// unsure is set if reports are missing or an update runs.
	unsure bool
	// woke is set in the first sample after sleep, and short if the service is known to lack tasks.
	woke, short bool
}

func (s sample) exceeds(rule elastic.Scale) bool {
	return s.load > elastic.Tolerance*float64(s.replicas)*rule.Target
}

type point struct {
	at   time.Time
	load float64
}

// memory is what decide keeps between samples. It starts as the zero value.
type memory struct {
	loads []point
	// replicas is the number in the last sample, and keepUntil the time before which it does not fall.
	replicas        int
	keepUntil, grew time.Time
	// backlog is the last check of clients that have queued up while tasks started, or zero once they are served.
	backlog point
}

type decision struct {
	replicas int
	// reason explains a new number.
	reason string
	// short is set if the load has been too high for the present tasks for a while.
	short bool
}

// decide returns the number of replicas for a sample, and the memory that replaces m.
func decide(rule elastic.Scale, m memory, s sample) (memory, decision) {
	m = m.note(rule, s)
	if !m.backlog.at.IsZero() {
		return drain(rule, m, s)
	}
	m.loads = append(since(m.loads, s.at.Add(-fallWindow)), point{s.at, s.load})
	capacity, known := float64(s.replicas)*rule.Target, s.at.Sub(m.loads[0].at) >= riseWindow
	latest, average := peak(m.loads[max(len(m.loads)-2, 0):]), mean(since(m.loads, s.at.Add(-riseWindow)))
	high := known && min(average, latest) > elastic.Tolerance*capacity
	d := decision{replicas: s.replicas, short: high || s.short && (!known || average > capacity)}
	age := s.at.Sub(m.grew)
	switch highest := max(peak(m.loads), s.load); {
	case age < warmUp && rule.Metric == elastic.CPU:
	case age < catchUp:
		if s.exceeds(rule) && s.load <= elastic.Tolerance*latest { // a step levels off, and a queue does not
			d.replicas, d.reason = needed(rule, s.load), explain(rule, "the load is", s.load)
		}
	case latest > surge*capacity:
		d.replicas, d.reason = needed(rule, latest), explain(rule, "the load is", latest)
	case high:
		d.replicas, d.reason = needed(rule, min(average, latest)), explain(rule, "the load is", min(average, latest))
	case !s.at.Before(m.keepUntil) && needed(rule, highest) < s.replicas:
		d.replicas, d.reason = needed(rule, highest), explain(rule, fmt.Sprintf("for %g minutes the load was at most", fallWindow.Minutes()), highest)
	}
	return m, d
}

// note records the events that delay decisions.
func (m memory) note(rule elastic.Scale, s sample) memory {
	if s.replicas > m.replicas && m.replicas > 0 {
		m.grew = s.at
	}
	age := s.at.Sub(m.grew)
	starting := age >= catchUp && age < maxStart && s.serving < s.replicas
	if s.woke || s.serving == 0 && s.load > 0 || starting && s.exceeds(rule) {
		m.backlog = point{s.at, s.load}
	}
	if s.replicas > m.replicas || !m.backlog.at.IsZero() {
		m.keepUntil = s.at.Add(fallWindow)
	}
	if until := s.at.Add(settle); (s.unsure || s.replicas < m.replicas) && until.After(m.keepUntil) {
		m.keepUntil = until
	}
	m.replicas = s.replicas
	return m
}

// drain decides after tasks have started. The number of waiting clients tells how long the start took, and not how many tasks they need.
func drain(rule elastic.Scale, m memory, s sample) (memory, decision) {
	d, before := decision{replicas: s.replicas, short: s.short}, m.backlog
	if s.at.Sub(before.at) < drainCheck {
		return m, d
	}
	m.backlog = point{s.at, s.load}
	switch {
	case !s.exceeds(rule):
		m.backlog = point{}
	case s.load >= drained*before.load:
		d.short = true
		if n := min(needed(rule, s.load), 2*s.replicas); n > s.replicas {
			d.replicas, d.reason = n, explain(rule, "after the start, the load stays at", s.load)
		}
	}
	return m, d
}

func needed(rule elastic.Scale, load float64) int {
	return rule.Clamp(int(min(math.Ceil(load/rule.Target), float64(rule.Max))))
}

func explain(rule elastic.Scale, what string, load float64) string {
	if rule.Metric == elastic.CPU {
		return fmt.Sprintf("%s %.2f cores, with a target of %.3g for each task", what, load, rule.Target)
	}
	return fmt.Sprintf("%s %.1f %s at a time, with a target of %g for each task", what, load, rule.Metric, rule.Target)
}

func since(loads []point, start time.Time) []point {
	for len(loads) > 0 && loads[0].at.Before(start) {
		loads = loads[1:]
	}
	return loads
}

func mean(loads []point) (sum float64) {
	for _, p := range loads {
		sum += p.load
	}
	return sum / float64(len(loads))
}

// peak returns the highest load that has lasted for two samples.
func peak(loads []point) (highest float64) {
	for i := 1; i < len(loads); i++ {
		highest = max(highest, min(loads[i-1].load, loads[i].load))
	}
	return highest
}
