package canary

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/test/support/long"
)

// scenario is a stop-first update. Client 0 is the one that provokes errors.
type scenario struct {
	replicas, clients int
	base, added       float64 // the share of errors of both versions, and of the new one
	trouble           string
}

// play returns the last verdict, and the number of requests that the new version has had by then.
func (s scenario) play(rng *rand.Rand, perStep int) (v services.Verdict, served int) {
	var c comparison
	length := perStep * (s.replicas + 1)
	from, to, depth := rng.IntN(length), rng.IntN(length), min(1, 0.2+rng.Float64()*1.6)
	if rng.IntN(2) == 0 {
		from -= from % perStep // just when the share changes
	}
	for i := 0; i < length && !v.Failed && !v.Broken; i++ {
		step := i / perStep
		r := request{at: time.Duration(i) * time.Second, client: uint16(rng.IntN(s.clients)), updated: rng.IntN(s.replicas) < step}
		switch {
		case s.trouble == "outage":
			r.failed = (i >= from) != (i >= to) != (from > to) && rng.Float64() < depth
		case s.trouble == "client" && r.client == 0:
			r.failed = i >= from && rng.Float64() < depth
		case s.trouble == "sticky client" && r.client == 0:
			r.updated, r.failed = step > 0, step > 0 && rng.Float64() < depth
		}
		r.failed = r.failed || rng.Float64() < s.base || r.updated && rng.Float64() < s.added
		if c.add(r, "/cart"); r.updated {
			if served++; served%max(10, perStep/50) == 0 {
				v = c.compare()
			}
		}
	}
	return v, served
}

func eachShape(s scenario, f func(scenario)) {
	for _, s.replicas = range []int{2, 3, 10} {
		for _, s.clients = range []int{1, 2, 5, 100} {
			if s.clients > 1 || !strings.Contains(s.trouble, "client") {
				for range long.Size(4, 200) {
					f(s)
				}
			}
		}
	}
}

func TestBadVersionsAreStopped(t *testing.T) {
	for base, want := range map[float64]float64{0: 0.97, 0.001: 0.97, 0.01: 0.93, 0.05: 0.65} {
		rng := rand.New(rand.NewPCG(1, 1))
		var runs, early, stopped, sum float64
		eachShape(scenario{base: base, added: 0.2}, func(s scenario) {
			v, served := s.play(rng, 600)
			if runs++; v.Failed {
				stopped, sum = stopped+1, sum+float64(served)
			}
			if v.Failed && served <= 100 {
				early++
			}
		})
		t.Logf("base %v: of %v updates, %v stopped, %v within 100 requests; mean %.0f", base, runs, stopped, early, sum/stopped)
		if early < want*runs {
			t.Errorf("want a share of %v within 100 requests", want)
		}
	}
}

func TestGoodVersionsPass(t *testing.T) {
	for _, trouble := range []string{"none", "outage", "client", "sticky client"} {
		rng := rand.New(rand.NewPCG(2, 2))
		var runs, stopped, warned int
		for _, base := range []float64{0, 0.01, 0.05, 0.2} {
			eachShape(scenario{base: base, trouble: trouble}, func(s scenario) {
				v, _ := s.play(rng, 10+rng.IntN(900/s.replicas))
				if runs++; v.Failed || v.Broken {
					stopped++
				} else if v.Worse != "" {
					warned++
				}
			})
		}
		t.Logf("trouble %s: of %d updates, %d stopped, %d warned", trouble, runs, stopped, warned)
		if 100*stopped >= runs || trouble == "none" && 100*warned >= runs {
			t.Error("want fewer than 1 of 100")
		}
	}
}

func TestBusyServicePasses(t *testing.T) {
	if v, _ := (scenario{replicas: 3, clients: 5, base: 0.05}).play(rand.New(rand.NewPCG(3, 3)), 10*maxOpen); v != (services.Verdict{}) {
		t.Errorf("got %+v, want no objection", v)
	}
}

func TestSingleReplica(t *testing.T) {
	for added, broken := range map[float64]bool{1: true, 0.8: true, 0.2: false} {
		v, _ := scenario{replicas: 1, clients: 3, added: added}.play(rand.New(rand.NewPCG(4, 4)), 100)
		if v.Failed || v.Broken != broken || !strings.HasSuffix(v.Worse, "old tasks 0 of 100 in their last minutes (failing paths: /cart)") {
			t.Errorf("with a share of %v: got %+v", added, v)
		}
	}
}

func TestSlowStartIsNotBroken(t *testing.T) {
	var c comparison
	for at := -time.Minute; at < time.Minute; at += 100 * time.Millisecond {
		c.add(request{at: at, updated: at > 0, failed: at > 0 && at < 25*time.Second}, "/")
		if v := c.compare(); v.Broken || at == 10*time.Second && !v.Failing || at > 30*time.Second && v.Failing {
			t.Fatalf("after %v: %+v", at, v)
		}
	}
}

func TestSlowDatabaseIsNotBroken(t *testing.T) {
	c := comparison{withData: true}
	for at := -time.Minute; at < likelyWithData+2*time.Second; at += time.Second {
		c.add(request{at: at, updated: at > 0, failed: at > 0}, "/")
		if v := c.compare(); v.Broken && at < likelyWithData {
			t.Fatalf("after %v: %+v", at, v)
		}
	}
}
