package elect

import (
	"slices"

	"github.com/meshd/meshd/overlay/floating"
)

// tenure is the state of a node that takes or holds the address.
type tenure struct {
	claim  floating.Ownership
	reason string
	// from is the node that is still handing the address over, and to the one to which this node offers it.
	from, to string
	// announcedAt is when Take last succeeded. repeat asks for it again.
	announcedAt ticks
	repeat      bool
	// rivalAt is when another machine last answered for the address.
	rivalAt ticks
	// echoed says that the gateway has sent the address's packets here. displaced counts how often it has not done so since.
	echoed    bool
	displaced ticks
	// These say how long a condition has lasted.
	rivalFor, beatenFor, problemFor, cutOffFor, worseFor, outdatedFor, overruledFor ticks
}

func newTenure(c floating.Ownership, from, reason string) tenure {
	return tenure{claim: c, from: from, reason: reason, rivalAt: never}
}

// contest takes a note on a node that takes or holds the address. last is the sender's previous one, or nil.
func (m *machine) contest(from string, n note, last *peer) {
	t := &m.tenure
	switch {
	case n.claims() && n.From == m.self && n.Claim.Newer(t.claim):
		if n.Phase == holding {
			m.release(from, "it was handed over")
		}
	case n.claims():
		if m.phase == taking && m.beatenBy(n) {
			m.release("", "another node has taken it")
		}
	case n.Phase != standby:
	case from == t.from:
		t.from = ""
	case last == nil || last.Phase != standby || last.age > fresh:
		t.repeat = true // it may have drawn the clients to itself
	}
}

// beatenBy reports whether the sender of a note has a better claim, outside of a handover.
func (m *machine) beatenBy(n note) bool {
	return n.claims() && n.From != m.self && (n.beats(m.note()) || !m.listed() && n.Claim.Node != m.tenure.from)
}

// hold is the tick of the holder.
func (m *machine) hold() probes {
	t := &m.tenure
	if reason := m.reasonToYield(); reason != "" {
		to := ""
		if m.peers.in(t.to, taking, fresh) {
			to = t.to
		}
		m.release(to, reason)
		return probes{}
	}
	if m.peers.age(t.from) > fresh {
		t.from = ""
	}
	t.to = m.successor()
	m.outbid()
	m.announceAgain()
	if m.hooked() {
		return probes{}
	}
	apart := m.peers.absent(m.others, standbyEvery+1) > 0
	// Only a node that has not said otherwise may be answering too. The predecessor may be one, although it is no longer a candidate.
	contested := apart || m.peers.any(predecessorTime, func(n note) bool { return n.Phase != standby })
	ask := m.now%searchEvery == 0 || contested && m.now%probeEvery == 0 || t.rivalFor > 0 || m.lone()
	echo := m.now%witnessEvery == 1 || t.displaced > 0 || m.now-t.announcedAt <= recent || apart && m.now%probeEvery == 0
	return probes{Probe: Probe{Ask: ask, Everyone: ask, Echo: echo && len(m.others) > 0}}
}

// reasonToYield returns why the holder must give the address up without a handover, or "".
func (m *machine) reasonToYield() string {
	t := &m.tenure
	started := m.now > startTime || len(m.peers) > 0
	switch {
	case count(&t.problemFor, m.in.Problem != "") >= recent:
		return m.in.Problem
	case count(&t.beatenFor, m.peers.any(recent, m.beatenBy)) >= doubtAfter: // not at once, since notes queue up during a stall
		return "another node has taken it"
	case m.offline(fresh):
		return "neither the witness nor another candidate responds"
	case m.hooked():
		if count(&t.overruledFor, m.overruled()) >= settle {
			if m.entitled(m.top.Node) {
				m.follow(m.top)
			}
			return "another node has taken it"
		}
	case m.outlasted():
		// If both have yielded, they must not return at the same time.
		m.restUntil = m.now + probeEvery*ticks(slices.Index(m.addr.Candidates, m.self))
		return "the machine with the hardware address " + m.in.Other + " answers for it too"
	case m.displaced():
		m.restUntil = m.now + lastRetry
		return "the gateway sends its packets to another node"
	case count(&t.cutOffFor, started && !m.inCluster()) >= settle && m.in.Challenged:
		m.restUntil = m.now + settle
		return "this node is cut off from the cluster, and another one is not"
	}
	return ""
}

// overruled reports whether there is another holder with which this node cannot settle the matter.
func (m *machine) overruled() bool {
	last := m.addr.Last
	return last.Newer(m.claim) && !m.disowned(last) || m.peers.any(fresh, func(n note) bool {
		return n.Phase == holding && n.To != m.self || n.Phase == standby && !n.Misses && n.Claim.Node != m.self && n.Claim.Newer(m.claim)
	})
}

// disowned reports whether no other node can be holding the address by a claim.
func (m *machine) disowned(c floating.Ownership) bool {
	return !slices.Contains(m.others, c.Node) || m.peers.in(c.Node, standby, fresh)
}

// outbid renews the holder's claim if the managers know a newer one, since they go by terms.
func (m *machine) outbid() {
	t := &m.tenure
	outdated := count(&t.outdatedFor, m.addr.Last.Newer(m.claim) && t.to == "" && !m.peers.any(fresh, note.claims))
	if outdated >= remindEvery || outdated >= recent && m.disowned(m.addr.Last) {
		t.claim, t.repeat = m.bid(), true
		m.claim = t.claim
	}
}

// outlasted reports whether another machine has answered for too long. Even the rightful holder yields then, since the other one may
// have no daemon. Holders that cannot talk to each other wait for different times, so that one remains.
func (m *machine) outlasted() bool {
	t := &m.tenure
	if m.in.Other != "" {
		t.rivalAt = m.now
	}
	if m.now-t.rivalAt == doubtAfter {
		t.repeat = true
	}
	patience := deadAfter
	if m.lone() && t.from == "" && t.to == "" && !m.peers.any(recent, note.claims) {
		patience -= doubtAfter
		if m.in.Own < m.in.Other {
			patience -= doubtAfter
		}
	}
	return count(&t.rivalFor, m.now-t.rivalAt < doubtAfter) >= patience && m.in.Other != ""
}

// displaced reports whether a lone holder has lost the gateway to a node that it cannot hear, as with port isolation. A holder with a
// majority wins the gateway back.
func (m *machine) displaced() bool {
	t := &m.tenure
	switch {
	case m.in.EchoFloating || t.displaced > settle:
		t.echoed, t.displaced = m.in.EchoFloating, 0
	case m.in.EchoOwn && t.echoed:
		t.displaced++
	}
	if m.peers.majority(m.others, deadAfter) || m.now-t.rivalAt < fresh {
		t.repeat = t.repeat || t.displaced >= doubtAfter && m.in.EchoOwn
		return false
	}
	return t.displaced >= vacantAfter && t.to == ""
}

// announceAgain repeats Take once no other node can undo it.
func (m *machine) announceAgain() {
	t := &m.tenure
	pause := recent
	if m.hooked() {
		pause = second
		// A candidate that is cut off believes that it is the last one, and runs the hook once. The cluster has the last word.
		lastWord := !m.lone() || m.in.connected && m.addr.Last.Node == m.self
		for _, id := range m.others {
			age := m.peers.age(id)
			t.repeat = t.repeat || (age == firstRetry || age == lastRetry+ticks(m.addr.HookDelay()/interval)) && lastWord
		}
	}
	busy := m.job.kind != standby || m.peers.any(recent, func(n note) bool { return n.Phase != standby })
	if t.repeat && !busy && m.now >= max(m.retryAt, t.announcedAt+pause) {
		t.repeat = false
		m.start(taking, "", "")
	}
}

// successor returns the node to which the holder offers the address, or "".
func (m *machine) successor() string {
	t := &m.tenure
	fit := func(id string) fitness {
		if m.peers.age(id) > fresh || !slices.Contains(m.others, id) {
			return unable
		}
		return m.peers[id].Fit
	}
	best := ""
	for _, id := range m.others {
		if fit(id) > fit(best) {
			best = id
		}
	}
	worse := count(&t.worseFor, fit(best) > m.fitness())
	switch {
	case m.peers.in(t.to, preparing, fresh) || m.peers.in(t.to, taking, fresh):
		return t.to
	case m.job.kind != standby:
		return "" // its hook could finish after that of the successor
	case m.addr.Last.Node == m.self && m.addr.Last != m.spent && fit(m.addr.MoveTo) > unable:
		return m.addr.MoveTo
	case m.leaving || !m.listed() || worse >= startTime || worse >= settle && m.ailingFor == 0:
		return best
	}
	return ""
}

// handing reports whether a node that shuts down has a reason to wait.
func (m *machine) handing() bool {
	if m.phase == holding {
		return m.now < fresh || m.peers.any(fresh, func(n note) bool { return n.Fit > unable })
	}
	return m.phase != standby
}
