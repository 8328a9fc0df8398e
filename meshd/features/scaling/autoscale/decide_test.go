package autoscale

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/test/support/long"
)

// In the model, a task works on up to 30 requests at a time, each for 0.2 s. Further ones wait for at most 30 s.
const workers, duration, patience = 30, 0.2, 30

var modelRule = elastic.Scale{Min: 1, Max: 30, Metric: elastic.Requests, Target: 20}

// scaler gets a sample each second, and returns the number of replicas.
type scaler func(sample) int

func ours(rule elastic.Scale) scaler {
	var m memory
	return func(s sample) int {
		var d decision
		m, d = decide(rule, m, s)
		return d.replicas
	}
}

// kubernetes has the default behavior of autoscaling/v2 for an average value, from pkg/apis/autoscaling/v2/defaults.go and
// pkg/controller/podautoscaler/replica_calculator.go. It gets its figures without the delay of a metrics server.
func kubernetes(phase int64) scaler {
	const period, stabilization = 15, 300
	var wishes []int
	return func(s sample) int {
		if s.at.Unix()%period != phase%period {
			return s.replicas
		}
		wish := s.replicas
		if math.Abs(s.load/modelRule.Target/float64(s.replicas)-1) > 0.1 {
			wish = int(math.Ceil(s.load / modelRule.Target))
		}
		wishes = append(wishes[max(len(wishes)+1-stabilization/period, 0):], wish)
		if wish > s.replicas {
			return modelRule.Clamp(min(wish, max(2*s.replicas, s.replicas+4)))
		}
		return modelRule.Clamp(min(s.replicas, slices.Max(wishes)))
	}
}

type curve struct {
	name    string
	seconds int
	// load returns the requests in progress if none waits. noise is its relative deviation, which drifts within about 10 s.
	load  func(second float64) float64
	noise float64
	cold  bool
}

type score struct{ requests, waited, taskMinutes, turns, highest float64 }

// play adds one run to the score. A task takes 5 to 15 s to start.
func (sc *score) play(c curve, seed uint64, scale scaler) {
	traffic, starts := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
	ready := make([]int, needed(modelRule, c.load(0)))
	if c.cold {
		ready = []int{15}
	}
	var queue, drift, average float64
	lastStep := 0
	for now := range c.seconds {
		serving, _ := slices.BinarySearch(ready, now+1)
		drift = 0.9*drift + math.Sqrt(1-0.9*0.9)*traffic.NormFloat64()
		rate := c.load(float64(now)) * max(1+c.noise*drift, 0.1) / duration
		arrived := max(rate+math.Sqrt(rate)*traffic.NormFloat64(), 0)
		served := min(queue+arrived, float64(serving)*workers/duration)
		queue = min(queue+arrived-served, patience*rate)
		average += (1 - 1/math.E) * (served*duration + queue - average) // as the proxy measures
		n := scale(sample{at: time.Unix(int64(now), 0), load: average, replicas: len(ready), serving: serving})
		if step := n - len(ready); step != 0 {
			if step*lastStep < 0 {
				sc.turns++
			}
			lastStep = step
		}
		for len(ready) < n {
			ready = append(ready, now+5+starts.IntN(11))
		}
		slices.Sort(ready)
		ready = ready[:n]
		sc.requests += arrived
		sc.waited += min(queue, arrived)
		sc.taskMinutes += float64(n) / 60
		sc.highest = max(sc.highest, float64(n))
	}
}

func pulse(low, high, every, length float64) func(float64) float64 {
	return func(t float64) float64 {
		if t >= 300 && math.Mod(t-300, every) < length {
			return high
		}
		return low
	}
}

func TestBesideKubernetes(t *testing.T) {
	const hour, runs = 3600, 5
	for _, c := range []curve{
		{name: "tenfold step", seconds: hour, load: pulse(18, 180, hour, hour/2)},
		{name: "twofold step", seconds: hour, load: pulse(75, 150, hour, hour/2)},
		{name: "ramp", seconds: hour, load: func(t float64) float64 { return 400 - 380*math.Abs(2*t/hour-1) }},
		{name: "day", seconds: 24 * hour, noise: 0.1, load: func(t float64) float64 { return 160 - 150*math.Cos(2*math.Pi*t/24/hour) }},
		{name: "noise", seconds: hour, noise: 0.25, load: pulse(100, 100, 1, 1)},
		{name: "bursts every 4 minutes", seconds: hour, load: pulse(30, 120, 240, 30)},
		{name: "bursts every 10 minutes", seconds: hour, load: pulse(30, 120, 600, 30)},
		{name: "cold start", seconds: hour / 6, cold: true, load: pulse(15, 15, 1, 1)},
	} {
		if c.seconds > hour && !long.Run() {
			continue
		}
		var we, they score
		for seed := range uint64(runs) {
			we.play(c, seed, ours(modelRule))
			they.play(c, seed, kubernetes(int64(3*seed+1)))
		}
		t.Logf("| %s | %.0f / %.0f | %.0f / %.0f | %.0f / %.0f | %.0f / %.0f |", c.name, we.waited/runs, they.waited/runs,
			we.taskMinutes/runs, they.taskMinutes/runs, we.turns/runs, they.turns/runs, we.highest, they.highest)
		if !c.cold && we.waited > 1.1*they.waited+we.requests/1000 || we.taskMinutes > 1.15*they.taskMinutes || we.turns > they.turns+runs {
			t.Errorf("%s: got %+v, want nothing much worse than %+v", c.name, we, they)
		}
		if c.cold && we.highest > 2 {
			t.Errorf("held requests led to %g tasks, although one is enough", we.highest)
		}
	}
}

func TestBusyStartsDoNotOrderFurtherTasks(t *testing.T) {
	scale, born := ours(elastic.Scale{Min: 1, Max: 30, Metric: elastic.CPU, Target: 0.7}), []int{0}
	for now := range 120 {
		s := sample{at: time.Unix(int64(now), 0), replicas: len(born), serving: len(born)}
		for _, at := range born {
			if now-at < 10 {
				s.load += 2
			}
		}
		born = append(born, slices.Repeat([]int{now}, scale(s)-len(born))...)
	}
	if len(born) != 3 {
		t.Errorf("got %d tasks, want the 3 for the first start", len(born))
	}
}
