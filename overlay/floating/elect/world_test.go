package elect

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/floating"
)

const ms = time.Millisecond

// world simulates machines with a link, a gateway and managers.
type world struct {
	t     *testing.T
	rng   *rand.Rand
	seed  uint64
	now   time.Duration
	seq   int64
	nodes []*node
	// addr is what the managers say.
	addr floating.Address
	// noLink and noNotes are the directions in which nothing arrives, on the clients' link and between the daemons.
	noLink, noNotes map[[2]*node]bool
	loss            float64
	// witness and relays say whether the gateway responds, and routes within its subnet.
	witness, relays bool
	// route is where the gateway or the cloud sends the clients.
	route *node
	// outage and double are the total times for which clients got no answer, and for which two nodes answered them.
	outage, double time.Duration
	moves, takes   int
	broadcasts     int
	history        []string
}

type node struct {
	id, mac string
	// m is nil while the daemon is stopped.
	m                                           *machine
	off, unplugged, unmanaged, unready, failing bool
	outdated                                    bool
	problem                                     string
	answers                                     bool
	hookTime                                    time.Duration
	saved                                       floating.Status
	in                                          input
	inbox                                       []letter
	job                                         job
	running                                     bool
	nextTick, stalledUntil, jobEnds             time.Duration
}

// newWorld returns a world in which the first node holds the address.
func newWorld(t *testing.T, seed uint64, size int, hook string, witness bool) *world {
	w := &world{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), addr: floating.Address{ID: "a", Hook: hook}, witness: witness}
	macs := w.rng.Perm(size)
	for i, name := range w.rng.Perm(size) {
		w.nodes = append(w.nodes, &node{id: fmt.Sprint("n", name), mac: fmt.Sprint(macs[i])})
		w.addr.Candidates = append(w.addr.Candidates, w.nodes[i].id)
	}
	w.heal()
	for _, n := range w.nodes {
		w.start(n)
	}
	w.run(4*time.Second + w.upTo(time.Second))
	w.wantHolder(w.nodes[0])
	w.resetCounts()
	return w
}

func (w *world) resetCounts() { w.outage, w.double, w.moves, w.takes = 0, 0, 0, 0 }

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rng.Int64N(int64(d))) }

func (w *world) logf(format string, args ...any) {
	w.history = append(w.history, w.now.String()+" "+fmt.Sprintf(format, args...))
}

func (w *world) start(n *node) {
	w.logf("%s starts", n.id)
	n.saved.Holds = n.answers
	n.m, n.off, n.in, n.inbox, n.job, n.running = newMachine(n.id, w.addr, n.saved), false, input{}, nil, job{}, false
	n.nextTick = w.now + w.upTo(2*interval)
}

func (w *world) powerOff(nodes ...*node) {
	for _, n := range nodes {
		w.logf("%s loses power", n.id)
		n.m, n.off, n.answers, n.saved = nil, true, false, floating.Status{}
	}
}

// separate cuts a node off from all others.
func (w *world) separate(n *node, cuts ...map[[2]*node]bool) {
	w.logf("%s is separated", n.id)
	for _, cut := range cuts {
		for _, o := range w.nodes {
			cut[[2]*node{n, o}], cut[[2]*node{o, n}] = true, true
		}
	}
}

func (w *world) unplug(n *node) {
	n.unplugged, n.unmanaged = true, true
	w.separate(n, w.noLink, w.noNotes)
}

func (w *world) loseQuorum() {
	for _, n := range w.nodes {
		n.unmanaged = true
	}
}

func (w *world) heal() {
	w.logf("heal")
	w.noLink, w.noNotes, w.loss = map[[2]*node]bool{}, map[[2]*node]bool{}, 0
	for _, n := range w.nodes {
		n.unplugged, n.unmanaged, n.unready, n.failing, n.problem = false, false, false, false, ""
	}
}

func (w *world) passes(cut map[[2]*node]bool, from, to *node) bool {
	return from != to && !to.off && !cut[[2]*node{from, to}] && w.rng.Float64() >= w.loss
}

func (n *node) serves() bool { return n != nil && n.answers && !n.unplugged }

func (w *world) run(d time.Duration) {
	const step = 20 * ms
	for end := w.now + d; w.now < end; w.now += step {
		serving := 0
		for _, n := range w.nodes {
			if n.m != nil && w.now >= n.stalledUntil {
				w.step(n)
			}
			if n.serves() {
				serving++
			}
		}
		if !w.route.serves() {
			w.outage += step
		}
		if serving > 1 {
			w.double += step
		}
	}
}

// step does what Elector does.
func (w *world) step(n *node) {
	if len(n.inbox) == 0 && w.now < n.nextTick && !n.running {
		return
	}
	for _, l := range n.inbox {
		n.m.receive(l.from, l.notes[0])
	}
	n.inbox = nil
	if w.now >= n.nextTick {
		w.tick(n)
	}
	w.work(n)
	sent, to := n.m.mail()
	w.seq++
	sent.Seq = w.seq
	for _, o := range w.nodes {
		if (slices.Contains(to, o.id) || slices.Contains(to, everyone)) && o.m != nil && w.passes(w.noNotes, n, o) {
			o.inbox = append(o.inbox, letter{n.id, []note{sent}})
		}
	}
	n.saved = n.m.state().Status
}

func (w *world) tick(n *node) {
	n.nextTick = max(n.nextTick, w.now-20*ms) + interval + w.upTo(3*ms)
	if !n.unmanaged && w.rng.IntN(3) == 0 { // views and reports are late
		if n.saved.Holds && n.saved.Claim.Newer(w.addr.Last) {
			w.addr.Last, w.addr.MoveTo = n.saved.Claim, ""
		}
		n.m.set(w.addr)
	}
	in := n.in
	in.Own, in.Unready, in.Problem, in.connected, n.in = n.mac, n.unready, n.problem, !n.unmanaged, input{}
	in.Outdated = n.outdated
	in.givenUp = slices.ContainsFunc(w.nodes, func(o *node) bool { return o.id == n.m.claim.Node && o.off })
	if n.m.active() {
		w.probe(n, n.m.tick(in))
	}
}

func (w *world) probe(n *node, p probes) {
	if p.Ask && p.Everyone {
		w.broadcasts++
	}
	for _, o := range w.nodes {
		if p.Ask && o.answers && w.passes(w.noLink, n, o) {
			o.in.Challenged = o.in.Challenged || p.Challenge
			if w.passes(w.noLink, o, n) {
				n.in.Other = o.mac
			}
		}
		if p.reach && o.id == n.m.claim.Node {
			n.in.reached = w.passes(w.noNotes, n, o) && w.passes(w.noNotes, o, n)
		}
	}
	gateway := func() bool { return w.witness && !n.unplugged && w.rng.Float64() >= w.loss }
	n.in.Witness, n.in.Relayed = p.Witness && gateway(), p.Relay && w.relays && w.route.serves() && gateway()
	n.in.EchoOwn, n.in.EchoFloating = p.Echo && gateway(), p.Echo && w.route == n && gateway()
}

// work runs jobs. A canceled one still has its effect, like a request that a cloud has received.
func (w *world) work(n *node) {
	if j := n.m.job; !n.running && j.number != n.job.number {
		w.logf("%s starts %+v", n.id, j)
		n.job, n.running, n.jobEnds = j, true, w.now
		if j.kind == preparing || j.kind == taking && w.addr.Hook != "" {
			n.jobEnds += w.upTo(300 * ms)
		}
		if j.kind == taking && w.route != n {
			n.jobEnds += n.hookTime
		}
	}
	if n.running && w.now >= n.jobEnds {
		n.running = false
		n.m.done(n.job, w.effect(n))
	}
}

func (w *world) effect(n *node) error {
	switch n.job.kind {
	case taking:
		if w.takes++; n.failing || n.unplugged && w.addr.Hook != "" {
			return errors.New("hook failed")
		}
		if !n.answers {
			w.moves++
		}
		if n.answers = true; n.serves() {
			w.route = n
		}
		for _, o := range w.nodes {
			if w.addr.Hook == "" && w.passes(w.noLink, n, o) {
				o.in.Other = n.mac
			}
		}
	case releasing:
		n.answers = false
		for _, o := range w.nodes {
			if o.mac == n.m.in.Other && o.serves() { // the link announces the other machine
				w.route = o
			}
		}
	}
	return nil
}

func (w *world) want(ok bool, format string, args ...any) {
	w.t.Helper()
	if !ok {
		w.t.Fatalf("seed %d, %v, at %v: %s\n%s", w.seed, w.addr.Candidates, w.now, fmt.Sprintf(format, args...),
			strings.Join(w.history[max(0, len(w.history)-14):], "\n"))
	}
}

// wantHolder checks that clients reach a node, and that no other one answers them.
func (w *world) wantHolder(holder *node) {
	w.t.Helper()
	w.want(w.route == holder, "clients are not sent to %s", holder.id)
	for _, n := range w.nodes {
		w.want(n.serves() == (n == holder), "%s answers: %v, want only %s", n.id, n.answers, holder.id)
	}
}

// wantAgreement checks that all daemons and the managers know the holder.
func (w *world) wantAgreement() {
	w.t.Helper()
	w.wantHolder(w.route)
	w.want(w.addr.Last.Node == w.route.id, "the managers know %v, want %s", w.addr.Last, w.route.id)
	for _, n := range w.nodes {
		w.want(n.m == nil || n.saved.Claim.Node == w.route.id && !n.saved.InUse, "%s says %+v, want %s", n.id, n.saved, w.route.id)
	}
}

// wantAtMost checks the counts, and resets them.
func (w *world) wantAtMost(moves int, outage, double time.Duration) {
	w.t.Helper()
	w.want(w.moves <= moves && w.outage <= outage && w.double <= double,
		"%d moves, %v without a holder and %v with two, want at most %d, %v and %v", w.moves, w.outage, w.double, moves, outage, double)
	w.resetCounts()
}
