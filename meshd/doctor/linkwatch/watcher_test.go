package linkwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/probe"
)

// The kinds of probes.
const small, full, tcp = 0, 1, 2

// harm returns the chance that a packet is lost.
type harm func(from, to, kind int) float64

// cluster plays the network and the responders in virtual time. TestLinks in test/suites/e2e has the real ones.
type cluster struct {
	t        *testing.T
	nodes    []protocol.Node
	watchers []*Watcher

	mu   sync.Mutex
	rng  *rand.Rand
	harm harm
	// deaf has the nodes without a responder.
	deaf           map[int]bool
	probes, askers int
}

type member struct {
	*cluster
	self  int
	links []overlay.UsedLink
}

func indexOf(a netip.Addr) int { return int(a.As4()[2])<<8 | int(a.As4()[3]) }

// inCluster runs a test with some nodes, of which the first ones have a Watcher.
func inCluster(t *testing.T, nodes, watching int, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, rng: rand.New(rand.NewPCG(1, 2)), deaf: map[int]bool{}}
		for i := range nodes {
			addr := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
			c.nodes = append(c.nodes, protocol.Node{ID: fmt.Sprint("n", i), DataAddr: addr})
		}
		for i := range watching {
			m := &member{cluster: c, self: i}
			for _, n := range slices.Delete(slices.Clone(c.nodes), i, i+1) {
				m.links = append(m.links, overlay.UsedLink{Link: overlay.Link{Peer: n.DataAddr}, ID: n.ID, MTU: 1500, Port: 4789})
			}
			w := New(Config{
				Overlay: m, Ask: m.ask, Logger: slog.New(slog.DiscardHandler),
				Cluster: func() (string, []protocol.Node) { return c.nodes[i].ID, c.nodes },
			})
			c.watchers = append(c.watchers, w)
			go w.Run(t.Context())
		}
		test(c)
	})
}

func (c *cluster) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (m *member) Links() []overlay.UsedLink { return m.links }

func (m *member) UsableMTU(context.Context, overlay.Link) (int, error) { return 1400, nil }

func (m *member) Probe(ctx context.Context, p overlay.ProbePlan) (map[overlay.Link]overlay.ProbeResult, error) {
	results, complete := map[overlay.Link]overlay.ProbeResult{}, true
	for _, l := range p.Links {
		results[l] = m.exchange(m.self, indexOf(l.Peer), p)
		complete = complete && results[l].Complete
	}
	tick.Sleep(ctx, time.Duration(p.Rounds-1)*probe.RoundPause)
	if !complete {
		<-ctx.Done()
	}
	return results, nil
}

// exchange returns the result of a node's probes. In an examination, the peer sends its own at the same time.
func (c *cluster) exchange(self, peer int, p overlay.ProbePlan) (r overlay.ProbeResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	passes := func(from, to, kind int) bool {
		return !c.deaf[peer] && (c.harm == nil || c.rng.Float64() >= c.harm(from, to, kind))
	}
	var arrived [3]bool
	r.Complete = true
	for kind, tally := range []*overlay.ProbeTally{&r.Small, &r.Full, &r.TCP} {
		for range p.Rounds * []int{p.Small, 1, 1}[kind] {
			c.probes, tally.Sent = c.probes+1, tally.Sent+1
			if passes(self, peer, kind) && passes(peer, self, kind%tcp) {
				tally.Answered, r.RoundTrip = tally.Answered+1, time.Millisecond
			}
			arrived[kind] = arrived[kind] || passes(peer, self, kind)
		}
		r.Complete = r.Complete && tally.Answered == tally.Sent && arrived[kind]
	}
	r.Arrived = overlay.Arrival{Small: arrived[small], Full: arrived[full], Size: 1500, LosesTCP: arrived[full] && !arrived[tcp]}
	return r
}

func (m *member) ask(ctx context.Context, q Question) (overlay.Arrival, error) {
	peer, deaf := slices.IndexFunc(m.nodes, func(n protocol.Node) bool { return n.ID == q.Peer }), false
	m.set(func() { m.askers, deaf = m.askers+1, m.deaf[peer] })
	if deaf {
		return overlay.Arrival{}, errors.New("no responder")
	}
	tick.Sleep(ctx, examinationTime)
	return m.exchange(peer, m.self, overlay.ProbePlan{Rounds: examinationRounds, Small: smallPerRound}).Arrived, nil
}

// found returns what all nodes say about their broken links.
func (c *cluster) found() (says []string) {
	for i, w := range c.watchers {
		for peer, f := range w.Faults() {
			says = append(says, f.Finding(c.nodes[i].ID, peer).Says)
		}
	}
	slices.Sort(says)
	return slices.Compact(says)
}

func (c *cluster) staysWell(d time.Duration) {
	c.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(interval) {
		if found := c.found(); len(found) > 0 {
			c.t.Fatalf("want no fault, got %q", found)
		}
	}
}

func (c *cluster) await(limit time.Duration, faults bool) []string {
	c.t.Helper()
	for end := time.Now().Add(limit); len(c.found()) > 0 != faults; time.Sleep(time.Second) {
		if time.Now().After(end) {
			c.t.Fatalf("after %v, the faults are %q", limit, c.found())
		}
	}
	return c.found()
}

// between harms some kinds of the packets from the fourth node to the eighth.
func between(chance float64, kinds ...int) harm {
	return func(from, to, kind int) float64 {
		if from == 3 && to == 7 && slices.Contains(kinds, kind) {
			return chance
		}
		return 0
	}
}

// The problem follows within 25 seconds.
func TestFaultsAreFoundAndEnd(t *testing.T) {
	for says, h := range map[string]harm{
		"n3 -> n7: no tunnel packet arrives at UDP port 4789": between(1, small, full, tcp),

		"n3 -> n7: small packets arrive, those of 1500 bytes do not; the path between the machines carries 1400 bytes": between(1, full),
		"n3 -> n7: TCP in the tunnel is lost or has a wrong checksum, although other packets arrive":                   between(1, tcp),
	} {
		inCluster(t, 20, 20, func(c *cluster) {
			for pause := range 5 {
				c.staysWell(time.Duration(pause+1) * interval)
				c.set(func() { c.harm = h })
				c.await(90*time.Second, true)
				time.Sleep(3 * time.Minute)
				if found := c.found(); !slices.Equal(found, []string{says}) {
					t.Errorf("want %q, got %q", says, found)
				}
				c.set(func() { c.harm = nil })
				c.await(20*time.Second, false)
			}
		})
	}
}

func TestHeavyLossIsOneLastingFault(t *testing.T) {
	inCluster(t, 20, 20, func(c *cluster) {
		c.set(func() { c.harm = between(0.5, small, full, tcp) })
		time.Sleep(5 * time.Minute)
		first := c.watchers[3].Faults()["n7"]
		time.Sleep(time.Hour)
		if now := c.watchers[3].Faults()["n7"]; first.Kind != doctor.FaultLoss || now != first {
			t.Errorf("the fault was %+v, and an hour later %+v", first, now)
		}
	})
}

func TestLightLossIsNoFault(t *testing.T) {
	inCluster(t, 20, 20, func(c *cluster) {
		c.set(func() { c.harm = func(int, int, int) float64 { return 0.01 } })
		c.staysWell(2 * time.Hour)
	})
}

func TestPeersWithoutResponderAreNotMeasured(t *testing.T) {
	inCluster(t, 20, 10, func(c *cluster) {
		c.set(func() { c.harm = func(from, _, _ int) float64 { return float64(from / 10) } })
		c.await(90*time.Second, true)
		c.set(func() {
			for i := range 10 {
				c.deaf[10+i] = true
			}
		})
		c.await(10*time.Minute, false)
		c.staysWell(10 * time.Minute)
		for _, p := range c.watchers[0].Peers() {
			if measured := indexOf(p.Addr) < 10; (p.State == report.LinkOK) != measured || (p.MTU == 1500) != measured {
				t.Errorf("got %+v", p)
			}
		}
		c.set(func() { c.harm = between(1, full) })
		c.await(90*time.Second, true)
	})
}

func TestCostDoesNotGrow(t *testing.T) {
	cost := func(nodes int, deaf bool) (probes, questions int) {
		inCluster(t, nodes, 1, func(c *cluster) {
			c.set(func() {
				for i := range nodes {
					c.deaf[i] = deaf
				}
			})
			c.staysWell(time.Hour)
			c.set(func() { probes, questions = c.probes, c.askers })
		})
		return probes, questions
	}
	few, _ := cost(5, false)
	if many, questions := cost(1000, false); many > few+few/100 || questions > 0 {
		t.Errorf("in an hour, a node of 1,000 sends %d probes and asks the managers %d times; one of 5 sends %d", many, questions, few)
	}
	if _, questions := cost(1000, true); questions > int(time.Hour/interval)+maxTroubled+1 {
		t.Errorf("among nodes that answer no probe, a node asks the managers %d times in an hour", questions)
	}
}

func TestResumedFaultEndsWhenThePathWorks(t *testing.T) {
	inCluster(t, 10, 10, func(c *cluster) {
		c.set(func() { c.harm = between(1, small, full, tcp) })
		c.watchers[7].Resume("n3", doctor.LinkFault{Kind: doctor.FaultSilent})
		for range 60 {
			if len(c.watchers[7].Faults()) != 1 {
				t.Fatal("the fault has ended, although the path is broken")
			}
			time.Sleep(time.Second)
		}
		c.set(func() { c.harm = nil })
		c.await(20*time.Second, false)
	})
}
