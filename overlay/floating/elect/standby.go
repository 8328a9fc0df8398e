package elect

import "slices"

// watch is what a standby knows about the present holder.
type watch struct {
	since ticks
	// missed is the number of probes since the last response.
	missed ticks
	// connectedFor is how long this node has had the managers since then.
	connectedFor ticks
	// answered says that the holder has responded at all, and spoke that its daemon has.
	answered, spoke bool
	// relayedAt is when it last responded by way of the gateway.
	relayedAt ticks
	// aliveAt is the last sign of life from a holder that this node's probes do not reach, as with port isolation.
	aliveAt ticks
	// astrayFor is how long it has answered only other nodes.
	astrayFor ticks
	// other is the hardware address that answered last. strangerFor is how long it has done so while no node held the address.
	other       string
	strangerFor ticks
}

func newWatch(now ticks) watch { return watch{since: now, relayedAt: never, aliveAt: never} }

func (w watch) responds() bool { return w.answered && w.missed < doubtAfter }

// learn takes a note on a node that does not hold the address. A living holder counts for more than any term.
func (m *machine) learn(from string, n note) {
	switch newer := n.Claim.Newer(m.claim); {
	case n.Phase == holding && (newer || from == m.claim.Node || !m.peers.in(m.claim.Node, holding, recent)):
		m.follow(n.Claim)
		m.watch.spoke, m.restUntil = true, 0
		if m.hooked() {
			m.watch.answered, m.watch.missed = true, 0
		}
	case n.Phase == standby && newer && !n.Misses && slices.Contains(m.others, n.Claim.Node) && !m.peers.in(m.claim.Node, holding, fresh):
		m.follow(n.Claim)
	}
	if m.phase == standby && m.offered(from) {
		m.phase = preparing
		m.start(preparing, from, "")
	}
}

// offered reports whether a node offers the address, and this one can accept.
func (m *machine) offered(by string) bool {
	return by == m.claim.Node && m.peers.in(by, holding, recent) && m.peers[by].To == m.self && m.fitness() > unable
}

// prepared goes on with a handover, unless the old holder could not complete it.
func (m *machine) prepared(from string) {
	if m.offered(from) {
		m.take(from, "the previous holder handed it over")
		return
	}
	m.phase = releasing
	m.start(releasing, "", "the handover was canceled")
}

// vacant reports whether the last known holder has given the address up.
func (m *machine) vacant() bool {
	return m.claim.Node == "" || m.claim.Node == m.self || m.peers.in(m.claim.Node, standby, fresh)
}

// watchHolder is the tick of a node that does not hold the address.
func (m *machine) watchHolder() probes {
	w, before := &m.watch, m.watch.missed
	// mute is how long the holder's daemon has been silent.
	mute := min(m.peers.age(m.claim.Node), m.now-w.since)
	m.recordResponses(mute)
	missed := min(w.missed, m.now-m.unableAt)
	if mute > recent { // its daemon may only be busy
		missed = min(missed, m.now-w.aliveAt)
	}
	if m.mayTake() && missed >= m.delay() {
		m.takeOver()
		return probes{}
	}
	out := probes{suspect: before < doubtAfter && w.missed == doubtAfter && !m.vacant()}
	if m.hooked() {
		out.reach = !m.vacant() && mute >= recent
		return out
	}
	out.reach = mute >= recent && m.now-w.aliveAt < deadAfter
	out.Everyone = w.missed > 0 || !w.answered
	out.Ask = out.Everyone || m.now%probeEvery == 0
	out.Relay = w.missed > 0 && m.claim.Node != ""
	out.Challenge = out.Ask && mute >= settle && m.fitness() == good && m.inCluster()
	return out
}

func (m *machine) recordResponses(mute ticks) {
	w := &m.watch
	answered, asked := m.in.Other != "", m.probed.Ask
	if m.hooked() {
		answered = m.in.reached && !m.vacant() && mute < daemonTime
		asked = m.probed.reach && mute > recent || m.vacant()
	}
	if answered {
		w.answered, w.missed, w.other = true, 0, m.in.Other
	} else if asked {
		w.missed++
	}
	if answered || m.vacant() {
		w.aliveAt, w.astrayFor = never, 0
	} else if !m.hooked() {
		m.recordIsolation(mute)
	}
	if m.in.Relayed {
		w.relayedAt, m.restUntil = m.now, 0 // the gateway will show when the holder dies
	}
	count(&w.connectedFor, m.in.connected && w.missed > 0)
	count(&w.strangerFor, w.responds() && m.vacant() && !m.peers.any(fresh, note.claims))
}

// recordIsolation follows a holder that lives, but does not answer this node on the link.
func (m *machine) recordIsolation(mute ticks) {
	w := &m.watch
	isolated := w.missed > deadAfter || m.now-w.aliveAt < deadAfter
	if isolated && (m.peers.in(m.claim.Node, holding, recent) || m.in.reached && mute < daemonTime) {
		w.aliveAt = m.now
	}
	if isolated && m.peers.any(recent, func(n note) bool { return n.Phase == standby && !n.Misses }) {
		w.astrayFor++
	}
}

// mayTake reports whether the silence of the holder is its own fault, as far as this node can tell.
func (m *machine) mayTake() bool {
	fit, majority := m.fitness(), m.peers.majority(m.others, recent)
	if m.hooked() {
		// If a firewall keeps the nodes apart, each would take the address as soon as the managers name another.
		blind := !m.vacant() && !m.watch.spoke && m.in.connected && !m.in.givenUp
		return (majority || !blind && m.witnessMissed < witnessAfter) &&
			!m.peers.any(fresh, func(n note) bool { return n.Phase == taking }) &&
			!m.peers.any(recent, func(n note) bool { return !n.Misses })
	}
	if m.peers.any(recent, func(n note) bool { return n.Phase == taking || n.Phase == standby && !n.Misses && n.Fit >= fit }) {
		return false
	}
	if m.peers.in(m.claim.Node, holding, recent) { // one of the two has lost the link, but not the cluster
		theirs := m.peers[m.claim.Node].Fit
		seconded := m.peers.any(recent, func(n note) bool { return n.Misses && n.Fit == good })
		return m.watch.answered && fit == good && (theirs == poor || seconded)
	}
	relayed := m.now-m.watch.relayedAt <= deadAfter
	return !relayed || majority || m.watch.connectedFor >= managerTime
}

// delay returns the number of missed probes after which it is this node's turn.
func (m *machine) delay() ticks {
	wait, fit := deadAfter, m.fitness()
	switch {
	case m.hooked() && !m.watch.spoke && m.claim.Node != "", m.hooked() && m.now-m.unableAt < m.watch.missed:
		wait = settle // it has just started or returned, and no link would tell it of a holder
	case m.vacant() && m.claim.Node != "":
		wait = vacantAfter
	}
	if m.phase == preparing {
		return wait
	}
	var unheard ticks
	for i, id := range m.others {
		ahead := i < slices.Index(m.addr.Candidates, m.self)
		switch p, age := m.peers[id], m.peers.age(id); {
		case ahead && m.claim.Node == "":
			wait += second // it may hear of a new address later, and addresses should spread as the managers intend
		case age <= recent:
			if p.Phase == preparing || p.Phase != holding && (p.Fit > fit || p.Fit == fit && ahead) {
				wait += turn
			}
		case ahead && age > settle && id != m.claim.Node:
			unheard++ // it has not died with the holder, and may be on the link
		}
	}
	return wait + min(unheard, turn)
}

func (m *machine) takeOver() {
	if !m.peers.majority(m.others, recent) {
		m.loneAt = m.now
	}
	switch {
	case m.claim.Node == "":
		m.take("", "the address is new")
	case m.vacant():
		m.take("", "the previous holder gave it up")
	default:
		m.take("", "the previous holder stopped responding")
	}
}
