package elect

import (
	"flag"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/floating"
)

var seeds = flag.Uint64("elect.seeds", 3, "the number of seeds for each simulation")

const sec = time.Second

// setups are the worlds in which a scenario runs.
type setups struct {
	hooks     []string
	sizes     []int
	noWitness bool
}

var (
	anywhere = setups{hooks: []string{"", "hook"}, sizes: []int{2, 3, 5}}
	onLink   = setups{hooks: []string{""}, sizes: anywhere.sizes}
	inCloud  = setups{hooks: []string{"hook"}, sizes: anywhere.sizes}
)

func (s setups) of(sizes ...int) setups {
	s.sizes = sizes
	return s
}

// run calls a scenario with the holder and its first successor.
func (s setups) run(t *testing.T, name string, scenario func(w *world, holder, next *node)) {
	for _, hook := range s.hooks {
		for _, size := range s.sizes {
			t.Run(fmt.Sprint(name, "/", size, hook), func(t *testing.T) {
				for seed := range *seeds {
					w := newWorld(t, seed, size, hook, !s.noWitness)
					scenario(w, w.nodes[0], w.nodes[1])
				}
			})
		}
	}
}

// failover returns the longest pause after a power cut.
func (w *world) failover() time.Duration {
	if w.addr.Hook != "" {
		return 1300 * ms
	}
	return 900 * ms
}

// then runs for a while, and checks who holds the address.
func (w *world) then(d time.Duration, holder *node) {
	w.t.Helper()
	w.run(d)
	w.wantHolder(holder)
}

func TestPowerCuts(t *testing.T) {
	anywhere.run(t, "the holder and its first successors", func(w *world, holder, _ *node) {
		dead := 1 + w.rng.IntN(len(w.nodes)-1)
		w.loseQuorum()
		w.powerOff(w.nodes[:dead]...)
		w.run(3 * sec)
		w.start(holder)
		w.then(5*sec, w.nodes[dead])
		w.wantAtMost(1, w.failover(), 0)
	})
	anywhere.run(t, "one after the other, and then the gateway", func(w *world, _, _ *node) {
		w.loseQuorum()
		for _, n := range w.nodes[1:] {
			w.powerOff(w.route)
			w.then(5*sec, n)
			w.wantAtMost(1, w.failover()+320*ms, 0)
		}
		w.witness = false
		w.run(16 * sec)
		w.wantAtMost(0, 0, 0)
		w.want(!w.route.m.state().Lease, "the last node has a lease")
	})
	anywhere.of(3).run(t, "other nodes learn the holder", func(w *world, holder, next *node) {
		w.addr.Candidates = w.addr.Candidates[:2]
		w.run(4 * sec)
		w.loseQuorum()
		w.powerOff(holder)
		w.then(w.failover(), next)
		w.want(w.nodes[2].saved.Claim.Node == next.id, "the third node knows %v", w.nodes[2].saved.Claim)
	})
}

func TestNothingMoves(t *testing.T) {
	anywhere.run(t, "stalls, restarts and loss", func(w *world, _, _ *node) {
		w.loss = 0.01
		for range 30 {
			switch n := w.nodes[w.rng.IntN(len(w.nodes))]; {
			case n.m == nil:
				w.start(n)
			case w.rng.IntN(3) == 0:
				n.m = nil
			default:
				n.stalledUntil = w.now + w.upTo(3*sec)
			}
			w.run(w.upTo(2 * sec))
		}
		w.wantAtMost(0, 0, 0)
	})
	anywhere.run(t, "the gateway reboots", func(w *world, _, _ *node) {
		for _, w.witness = range []bool{false, true} {
			w.run(5 * sec)
		}
		w.wantAtMost(0, 0, 0)
	})
	anywhere.of(3, 5).run(t, "one standby cannot reach the holder", func(w *world, holder, next *node) {
		w.noLink[[2]*node{holder, next}], w.noNotes[[2]*node{holder, next}] = true, true
		w.run(10 * sec)
		w.wantAtMost(0, 0, 0)
	})
	anywhere.run(t, "a standby is unplugged", func(w *world, _, next *node) {
		w.unplug(next)
		w.run(w.upTo(5 * sec))
		w.heal()
		w.run(5 * sec)
		w.wantAtMost(0, 0, 0)
	})
}

func TestFewBroadcastsAtRest(t *testing.T) {
	onLink.run(t, "a minute", func(w *world, _, _ *node) {
		w.broadcasts = 0
		w.run(60 * sec)
		w.want(w.broadcasts > 0 && w.broadcasts <= 20, "%d broadcasts", w.broadcasts)
	})
}

func TestStandbysThatCannotProbe(t *testing.T) {
	onLink.run(t, "the switch isolates all ports", func(w *world, holder, next *node) {
		w.powerOff(w.nodes[1:]...)
		for _, n := range w.nodes[1:] {
			w.separate(n, w.noLink)
			w.start(n)
		}
		w.run(4 * sec)
		holder.stalledUntil = w.now + 2*sec
		w.run(2*sec + w.upTo(sec))
		holder.m = nil
		w.run(5 * sec)
		w.start(holder)
		w.run(3 * sec)
		w.wantAtMost(0, 0, 0)
		w.powerOff(holder)
		w.then(3*sec, next)
		w.wantAtMost(1, 1100*ms, 0)
	})
	onLink.of(3, 5).run(t, "one is on another link", func(w *world, _, next *node) {
		w.separate(next, w.noLink)
		w.run(4 * sec)
		w.want(next.saved.Problem != "", "it reports no problem")
		w.heal()
		w.run(sec)
		w.want(next.saved.Problem == "", "the problem stays")
	})
}

func TestFailingDataPlanes(t *testing.T) {
	anywhere.run(t, "on all nodes", func(w *world, holder, next *node) {
		for _, n := range w.nodes {
			n.outdated = true
		}
		w.then(32*sec, holder)
		w.want(next.saved.Problem != "", "the standby reports no problem")
		w.powerOff(holder)
		w.then(w.failover(), next)
	})
	anywhere.of(3).run(t, "on the holder and its successor", func(w *world, holder, next *node) {
		holder.outdated, next.outdated = true, true
		w.then(29*sec, holder)
		w.then(4*sec, w.nodes[2])
	})
}

func TestReturningCandidateHasNoOldProblem(t *testing.T) {
	listed := floating.Address{Candidates: []string{"a"}}
	m := newMachine("a", listed, floating.Status{})
	m.tick(input{Sense: Sense{Problem: "no carrier"}})
	m.set(floating.Address{})
	if m.set(listed); m.state().Problem != "" {
		t.Errorf("problem %q, want none", m.state().Problem)
	}
}

func TestPartitions(t *testing.T) {
	anywhere.run(t, "the holder is unplugged", func(w *world, holder, next *node) {
		w.unplug(holder)
		w.run(3 * sec)
		w.heal()
		w.then(5*sec, next)
		w.wantAtMost(1, w.failover(), 0)
	})
	setups{onLink.hooks, []int{3, 5}, true}.run(t, "without a witness, the one that served wins", func(w *world, _, _ *node) {
		n := w.nodes[w.rng.IntN(2)]
		w.unplug(n)
		w.run(5 * sec)
		served := w.route
		w.heal()
		if w.rng.IntN(2) == 0 { // the kernels still have to find each other
			w.separate(n, w.noNotes)
		}
		w.then(sec, served)
		w.heal()
		w.run(6 * sec)
		w.wantAgreement()
	})
	onLink.run(t, "the old holder returns without its daemon", func(w *world, holder, next *node) {
		holder.m = nil
		w.unplug(holder)
		w.then(3*sec, next)
		w.heal()
		w.then(sec, holder)
		w.start(holder)
		w.run(6 * sec)
		w.wantAgreement()
	})
	onLink.run(t, "the old holder wakes up to outdated notes", func(w *world, holder, next *node) {
		holder.stalledUntil = w.now + 6*sec
		w.unplug(holder)
		w.then(3*sec, next)
		w.heal()
		w.run(sec)
		w.resetCounts()
		w.run(6 * sec)
		w.wantAtMost(0, 0, 0)
	})
	onLink.run(t, "the holder loses only the cluster", func(w *world, holder, next *node) {
		holder.unmanaged = true
		w.separate(holder, w.noNotes)
		w.then(20*sec, next)
		w.wantAtMost(1, sec, 0)
	})
	onLink.run(t, "the holder loses only the link", func(w *world, holder, next *node) {
		holder.unplugged = true
		w.separate(holder, w.noLink)
		w.then(10*sec, next)
		w.wantAtMost(1, sec, 0)
	})
	onLink.run(t, "port isolation", func(w *world, _, _ *node) {
		n := w.nodes[w.rng.IntN(2)]
		n.unmanaged, w.relays = true, w.rng.IntN(2) == 0
		w.separate(n, w.noLink, w.noNotes)
		w.run(20 * sec)
		w.want(w.route != n || len(w.nodes) == 2 && !w.relays, "the isolated node has the clients")
		w.heal()
		w.then(3*sec, w.route)
		w.wantAtMost(1, 0, sec)
	})
	inCloud.run(t, "a paused machine returns", func(w *world, holder, next *node) {
		holder.stalledUntil = w.now + 4*sec
		w.unplug(holder)
		w.run(3 * sec)
		w.heal()
		w.then(3*sec, next)
	})
	inCloud.of(3, 5).run(t, "the majority has the last word", func(w *world, _, _ *node) {
		n := w.nodes[w.rng.IntN(2)]
		n.unmanaged = true
		w.separate(n, w.noNotes)
		w.run(20 * sec)
		w.want(w.route != n && w.takes <= 2, "%s has the clients after %d hooks", w.route.id, w.takes)
		w.resetCounts()
		w.heal()
		w.then(sec, w.route)
		w.want(w.takes > 0, "the winner has not run the hook again")
	})
	anywhere.run(t, "a firewall closes the port", func(w *world, _, _ *node) {
		for _, n := range w.nodes {
			w.separate(n, w.noNotes)
		}
		w.run(15 * sec)
		w.resetCounts()
		w.then(70*sec, w.route)
		w.wantAtMost(0, 0, 0)
	})
}

func TestHandover(t *testing.T) {
	for name, cause := range map[string]func(w *world, holder, next *node){
		"move":       func(w *world, _, next *node) { w.addr.MoveTo = next.id },
		"drain":      func(w *world, _, _ *node) { w.addr.Candidates = w.addr.Candidates[1:] },
		"shutdown":   func(w *world, holder, _ *node) { w.loseQuorum(); holder.m.leaving = true },
		"data plane": func(w *world, holder, _ *node) { holder.unready = true; w.then(29*sec, holder) },
	} {
		anywhere.run(t, name, func(w *world, holder, next *node) {
			cause(w, holder, next)
			w.then(6*sec, next)
			w.want(holder.job.peer == next.id && (w.takes == 1 || w.addr.Hook == ""), "after %d takes, the last job was %+v", w.takes, holder.job)
			w.wantAtMost(1, 0, 100*ms)
		})
	}
	anywhere.of(2).run(t, "a request counts once", func(w *world, holder, next *node) {
		w.loseQuorum()
		w.addr.MoveTo = next.id
		holder.m.set(w.addr)
		w.then(3*sec, next)
		w.powerOff(next)
		w.run(3 * sec)
		w.start(next)
		w.then(5*sec, holder)
	})
	anywhere.run(t, "one side dies", func(w *world, _, next *node) {
		w.addr.MoveTo = next.id
		w.run(w.upTo(sec))
		w.powerOff(w.nodes[w.rng.IntN(2)])
		w.run(10 * sec)
		w.wantHolder(w.route)
		w.wantAtMost(2, w.failover()+500*ms, 100*ms)
	})
	inCloud.of(3).run(t, "a failed hook passes the address on", func(w *world, holder, next *node) {
		next.failing = true
		w.powerOff(holder)
		w.then(3*sec, w.nodes[2])
		w.want(next.saved.Problem == "hook failed", "the problem is %q", next.saved.Problem)
	})
	inCloud.run(t, "the daemon stays dead", func(w *world, holder, next *node) {
		holder.m = nil
		w.then(55*sec, holder)
		w.run(10 * sec)
		w.start(holder)
		w.then(3*sec, next)
	})
}

func TestUntrustedNotes(t *testing.T) {
	anywhere.of(3).run(t, "an absurd term", func(w *world, _, _ *node) {
		for _, n := range w.nodes[:2] {
			n.m.receive(w.nodes[2].id, note{
				Seq: math.MaxInt64, Phase: holding, Claim: floating.Ownership{Node: w.nodes[2].id, Term: math.MaxUint64},
			})
		}
		w.run(8 * sec)
		w.powerOff(w.route)
		w.run(6 * sec)
		w.wantAgreement()
	})
	anywhere.of(2).run(t, "not a candidate", func(w *world, holder, _ *node) {
		holder.m.receive("x", note{Phase: holding, Claim: floating.Ownership{Node: "x", Term: 9}})
		w.run(sec)
		w.wantAtMost(0, 0, 0)
	})
}

func TestAddressInUse(t *testing.T) {
	m := newMachine("a", floating.Address{Candidates: []string{"a"}}, floating.Status{})
	for range 3 * second {
		m.tick(input{Sense: Sense{Other: "02:00:00:00:00:01"}})
	}
	if s := m.state(); !s.InUse || m.job.number != 0 {
		t.Errorf("state %+v and job %+v, want it in use and untouched", s, m.job)
	}
}

func TestRandomFaults(t *testing.T) {
	anywhere.run(t, "all agree in the end", func(w *world, _, _ *node) {
		all := w.addr.Candidates
		w.relays = w.rng.IntN(2) == 0
		for range 20 {
			w.randomFault(all)
			w.run(w.upTo(2 * sec))
		}
		w.heal()
		w.addr.Candidates, w.addr.MoveTo = all, ""
		for _, n := range w.nodes {
			if n.stalledUntil = 0; n.m == nil {
				w.start(n)
			}
		}
		w.resetCounts()
		w.run(30 * sec)
		w.wantAgreement()
		if w.addr.Hook == "" {
			w.wantAtMost(2, 2*sec, sec)
		}
		w.resetCounts()
		w.run(5 * sec)
		w.wantAtMost(0, 0, 0)
	})
}

func (w *world) randomFault(all []string) {
	n, o := w.nodes[w.rng.IntN(len(all))], w.nodes[w.rng.IntN(len(all))]
	faults := []func(){
		w.heal,
		func() { w.start(n) },
		func() { w.start(w.route) },
		func() { w.powerOff(n) },
		func() { w.unplug(n) },
		func() { w.separate(n, w.noNotes, w.noLink) },
		func() { w.noNotes[[2]*node{n, o}] = true },
		func() { w.noLink[[2]*node{n, o}] = true },
		func() { n.m = nil },
		func() { n.stalledUntil = w.now + w.upTo(5*sec) },
		func() { n.unmanaged = true },
		func() { n.problem = "no carrier" },
		func() { n.failing = w.addr.Hook != "" },
		func() { w.loss = 0.3 },
		func() { w.addr.MoveTo = n.id },
		func() { w.addr.Candidates = all[w.rng.IntN(2):] },
	}
	i := w.rng.IntN(len(faults))
	w.logf("fault %d of %s and %s", i, n.id, o.id)
	faults[i]()
}
