package compose

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const chain = `
x-store: &store {image: "localhost/store:1", restart: always, healthcheck: {test: /entrypoint rows, interval: 5s}}
services:
  db: {<<: *store}
  api: {<<: *store, depends_on: {db: {condition: service_healthy}}}
  web: {<<: *store, depends_on: {api: {condition: service_healthy}}, labels: [test=chain-web], ports: ["8080:80"], environment: [GREETING=%s]}
`

// BenchmarkServing measures how soon the last of three services in a chain serves, with Compose and with meshd in turn.
func BenchmarkServing(b *testing.B) {
	up := func(greeting string) func(side) result {
		return func(s side) result {
			s.save("compose.yaml", fmt.Sprintf(chain, greeting))
			return s.up()
		}
	}
	rows := []struct {
		name                  string
		goal                  float64
		action                func(side) result
		waits                 bool // both commands wait for health, so their end counts too
		compose, mesh, ratios []float64
	}{
		{name: "first up --wait", goal: 0.6, action: up("one"), waits: true},
		{name: "a changed variable", goal: 1.1, action: up("two"), waits: true},
		{name: "restart", goal: 2, action: func(s side) result { return s.compose("restart", "web") }},
		{name: "after a crash", goal: 2, action: func(s side) result { return s.signal("web", "KILL") }},
	}
	s := newSite(b, 2)
	s.load("store:1")
	compose, mesh := side{s, s.nodes[1:], byCompose, "chain"}, side{s, s.nodes[:1], cmp.Or(*modeFlag, sent), "chain"}
	for b.Loop() {
		for i := range rows {
			r := &rows[i]
			theirs, ours := compose.untilServing(r.action, r.waits), mesh.untilServing(r.action, r.waits)
			r.compose, r.mesh, r.ratios = append(r.compose, theirs), append(r.mesh, ours), append(r.ratios, ours/theirs)
		}
		compose.compose("down", "--volumes").must(b)
		mesh.compose("down", "--volumes").must(b)
	}
	fmt.Print("\n| until it serves | Compose, s | meshd, s | ratio | goal |\n|---|---|---|---|---|\n")
	for _, r := range rows {
		fmt.Printf("| %s | %s | %s | %s | %g |\n", r.name, spread(r.compose), spread(r.mesh), spread(r.ratios), r.goal)
	}
}

// untilServing returns the seconds from the start of an action until a new process responds and, if waits is set, the action has ended.
func (s side) untilServing(action func(side) result, waits bool) float64 {
	var group sync.WaitGroup
	var served atomic.Bool
	var r result
	old, began := s.site.get(s.nodes[0], 8080, "/process"), time.Now()
	group.Go(func() { r = action(s) })
	if waits {
		group.Wait()
	}
	// The calls overlap, because one whose first packet is lost takes a second.
	for !served.Load() && time.Since(began) < *patienceFlag {
		group.Go(func() {
			if got := s.site.get(s.nodes[0], 8080, "/process"); got != old && got != noResponse {
				served.Store(true)
			}
		})
		time.Sleep(20 * time.Millisecond)
	}
	took := time.Since(began)
	group.Wait()
	if r.must(s.site.t); !served.Load() {
		s.site.t.Fatalf("%s: no new process serves after %v", s.mode, took)
	}
	return took.Seconds()
}

// spread returns the median and the range.
func spread(values []float64) string {
	slices.Sort(values)
	return fmt.Sprintf("%.2f (%.2f-%.2f)", values[len(values)/2], values[0], values[len(values)-1])
}
