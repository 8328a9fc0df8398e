package elect

import (
	"maps"
	"slices"

	"github.com/meshd/meshd/overlay/floating"
)

// machine decides about one address on one node. It has no clock and does no I/O. Its inputs are set, tick, receive and done. Its
// outputs are the result of tick, job, mail and state.
type machine struct {
	self string
	addr floating.Address
	// others are the candidates without this node.
	others           []string
	leaving, removed bool

	now   ticks
	in    input
	peers peers
	phase phase
	job   job
	// claim names the holder, and top is the newest claim that anybody has made.
	claim, top floating.Ownership
	// spent is what the managers knew at the last release. A request to move that comes with it is out of date.
	spent  floating.Ownership
	watch  watch
	tenure tenure

	// witnessAt is the time of the witness's last response, and witnessMissed the number of probes since.
	witnessAt, witnessMissed ticks
	// unableAt and loneAt are the last times at which the node could not take the address, and had no majority.
	unableAt, loneAt ticks
	// ailingFor is how long the node has been unready or outdated.
	ailingFor ticks
	// restUntil keeps a node that has yielded from taking the address back.
	restUntil ticks
	// failure is the error of the last Take. The next one waits until retryAt.
	failure          string
	retryAt, backoff ticks

	// probed is the result of the last tick.
	probed probes
	sent   note
	sentAt ticks
}

// input is what a node knows at a tick.
type input struct {
	Sense
	connected bool
	// reached says that the holder's kernel has responded. givenUp says that the managers consider it down.
	reached, givenUp bool
}

// probes is what a node sends at a tick.
type probes struct {
	Probe
	// reach asks for a probe of the holder's kernel, and suspect for a check of all candidates.
	reach, suspect bool
}

// job is a call of the Link. A job with another number cancels the running one, and starts after it.
type job struct {
	number int
	// kind is preparing, taking or releasing, or standby if there is nothing to do.
	kind phase
	// peer is the other side of a handover.
	peer   string
	reason string
}

func newMachine(self string, a floating.Address, earlier floating.Status) *machine {
	m := &machine{self: self, peers: peers{}, witnessAt: never, loneAt: never, watch: newWatch(0), in: input{Sense: Sense{Unready: true}}}
	m.follow(earlier.Claim)
	if earlier.Holds {
		m.claim.Node, m.loneAt = self, 0
		m.phase, m.tenure = holding, newTenure(m.claim, "", earlier.Reason)
	}
	m.set(a)
	return m
}

// set takes what the managers say.
func (m *machine) set(a floating.Address) {
	if a.Witness != m.addr.Witness {
		m.witnessAt, m.witnessMissed = never, 0
	}
	if a.Last != m.addr.Last && a.Last.Newer(m.claim) && m.phase != holding {
		m.follow(a.Last)
	}
	m.raise(a.Last)
	if !m.active() { // no time has passed for it, so what it knows is out of date
		m.watch, m.probed, m.unableAt = newWatch(m.now), probes{}, m.now
		m.in, m.ailingFor, m.failure = input{Sense: Sense{Unready: true}}, 0, ""
		clear(m.peers)
	}
	m.addr, m.removed = a, false
	m.others = slices.DeleteFunc(slices.Clone(a.Candidates), func(id string) bool { return id == m.self })
	maps.DeleteFunc(m.peers, func(id string, p *peer) bool {
		return !m.entitled(id) && (p.age > predecessorTime || p.age > fresh && p.Phase == standby)
	})
}

// remove gives the address up for good.
func (m *machine) remove() {
	m.removed, m.addr.Candidates = true, nil
	if m.phase != standby && m.phase != releasing {
		m.release("", "the address was removed")
	}
}

func (m *machine) listed() bool { return slices.Contains(m.addr.Candidates, m.self) }

func (m *machine) hooked() bool { return m.addr.Hook != "" }

// active reports whether the machine needs ticks. Other nodes only listen.
func (m *machine) active() bool { return m.listed() || m.phase != standby }

// entitled reports whether a node has a say about the address.
func (m *machine) entitled(node string) bool {
	return slices.Contains(m.others, node) || node == m.claim.Node || node == m.addr.Last.Node
}

// follow accepts a claim as that of the holder.
func (m *machine) follow(c floating.Ownership) {
	if c.Node != m.claim.Node {
		m.watch = newWatch(m.now)
	}
	m.claim = c
	m.raise(c)
}

func (m *machine) raise(c floating.Ownership) {
	if c.Newer(m.top) {
		m.top = c
	}
}

// bid returns a claim that is newer than all known ones.
func (m *machine) bid() floating.Ownership {
	m.top = floating.Ownership{Node: m.self, Term: m.top.Term + 1}
	return m.top
}

// tick lets time pass, and returns what to send.
func (m *machine) tick(in input) probes {
	m.now++
	m.in = in
	for _, p := range m.peers {
		p.age++
	}
	m.assess()
	var out probes
	switch m.phase {
	case standby, preparing:
		out = m.watchHolder()
	case holding:
		out = m.hold()
	case releasing:
		if m.job.kind == standby && m.now%second == 0 {
			m.start(releasing, m.job.peer, "")
		}
	case taking:
	}
	inDoubt := m.watch.missed > 0 || m.witnessMissed > 0 && m.witnessMissed < fresh || m.peers.any(recent, func(n note) bool { return n.Misses && n.Fit > unable })
	out.Witness = inDoubt && m.witnessAt != never || m.now%witnessEvery == 1
	m.probed = out
	return out
}

// receive takes the note of another node.
func (m *machine) receive(from string, n note) {
	known := m.peers.age(from) <= fresh
	if from == m.self || m.removed || !known && !m.entitled(from) || known && m.active() && n.Seq <= m.peers[from].Seq {
		return
	}
	n.Claim = n.Claim.Bounded(m.top)
	m.raise(n.Claim)
	if !m.active() {
		if n.Phase == holding {
			m.follow(n.Claim)
		}
		return
	}
	if !known && m.watch.missed > deadAfter {
		m.watch.missed, m.watch.answered = 0, false // a partition has ended, so earlier silence proves nothing
	}
	last := m.peers[from]
	m.peers[from] = &peer{note: n}
	if m.phase == taking || m.phase == holding {
		m.contest(from, n, last)
	}
	if m.phase != holding {
		m.learn(from, n)
	}
}

func (m *machine) start(kind phase, peer, reason string) {
	m.job = job{number: m.job.number + 1, kind: kind, peer: peer, reason: reason}
}

func (m *machine) take(from, reason string) {
	m.phase, m.tenure = taking, newTenure(m.bid(), from, reason)
	m.start(taking, from, reason)
}

func (m *machine) release(to, reason string) {
	m.phase, m.tenure, m.watch = releasing, tenure{}, newWatch(m.now)
	m.spent = m.addr.Last
	m.start(releasing, to, reason)
}

// done takes the result of a job.
func (m *machine) done(j job, err error) {
	if j.number != m.job.number {
		return
	}
	m.job.kind = standby
	switch {
	case j.kind == preparing:
		m.prepared(j.peer)
	case j.kind == releasing:
		if err == nil {
			m.phase = standby
		}
	case err != nil:
		m.backoff = min(max(2*m.backoff, firstRetry), lastRetry)
		m.failure, m.retryAt, m.tenure.repeat = err.Error(), m.now+m.backoff, true
		if m.phase == taking {
			m.release("", "this node could not take it")
		}
	default:
		m.phase, m.claim, m.watch = holding, m.tenure.claim, newWatch(m.now)
		m.failure, m.backoff, m.tenure.announcedAt = "", 0, m.now
	}
}

func (m *machine) note() note {
	n := note{ID: m.addr.ID, Phase: m.phase, Fit: m.fitness(), Claim: m.claim, Misses: !m.watch.responds()}
	if n.claims() {
		n.Claim, n.To, n.From, n.Misses = m.tenure.claim, m.tenure.to, m.tenure.from, false
		n.Lone = m.lone() || len(m.others) == 1 // of two nodes, neither has a majority against the other
	}
	return n
}

// everyone stands for all nodes of the cluster.
const everyone = ""

// mail returns this node's note, and the nodes to which it is due.
func (m *machine) mail() (note, []string) {
	n, every := m.note(), standbyEvery
	if m.phase == holding {
		every = holderEvery
	}
	unsettled := func(n note) bool { return n.Misses || n.To != "" || n.Phase != standby && n.Phase != holding }
	if unsettled(n) || m.peers.any(recent, unsettled) || m.tenure.rivalFor > 0 {
		every = 1
	}
	held := m.now - m.tenure.announcedAt
	remind := m.phase == holding && (held == 1 || held == recent || held == second || held%remindEvery == 0)
	due := n != m.sent || m.now != m.sentAt && (remind || m.now%every == 0)
	if !due || !m.active() && m.sent.Phase == standby {
		return n, nil
	}
	m.sent, m.sentAt = n, m.now
	if remind {
		return n, []string{everyone}
	}
	to := slices.Clip(m.others)
	for _, id := range []string{m.claim.Node, n.From} {
		if id != "" && id != m.self && !slices.Contains(to, id) {
			to = append(to, id)
		}
	}
	return n, to
}

func (m *machine) state() State {
	s := State{Status: floating.Status{ID: m.addr.ID, Claim: m.claim}}
	if !m.active() {
		return s
	}
	s.Problem = m.problem()
	if m.phase == holding {
		s.Holds, s.Reason = true, m.tenure.reason
		s.Lease = !m.hooked() && m.peers.any(managerTime, func(n note) bool { return n.Fit > unable })
	} else if m.watch.strangerFor >= settle {
		s.InUse, s.Problem = true, "the machine with the hardware address "+m.watch.other+" answers for the address"
	}
	return s
}
