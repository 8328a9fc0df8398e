package elect

// assess updates what the node knows about itself.
func (m *machine) assess() {
	if m.in.Witness {
		if m.witnessMissed >= witnessAfter && !m.hooked() {
			m.tenure.repeat = true // the gateway may have missed the announcement
		}
		m.witnessAt, m.witnessMissed = m.now, 0
	} else if m.probed.Witness && m.witnessAt != never { // a witness that has never responded proves nothing
		m.witnessMissed++
	}
	if !m.peers.majority(m.others, fresh) {
		m.loneAt = m.now
	}
	count(&m.ailingFor, m.in.Unready || m.in.Outdated)
	if m.fitness() == unable {
		m.unableAt = m.now
	}
	if m.phase == standby && m.now >= m.retryAt && m.watch.responds() {
		m.failure = "" // there is no further attempt that could clear it
	}
}

func (m *machine) fitness() fitness {
	waits := m.phase != holding && m.now < max(m.retryAt, m.restUntil)
	switch {
	case m.in.Problem != "" || m.in.Unready || m.leaving || !m.listed() || waits || m.offline(witnessAfter):
		return unable
	case m.witnessMissed >= witnessAfter || m.failure != "" || m.in.Outdated:
		return poor
	}
	return good
}

// problem returns why users should not count on this node, or "".
func (m *machine) problem() string {
	switch {
	case m.in.Problem != "":
		return m.in.Problem
	case m.ailingFor >= startTime:
		return "its data plane is failing; see the log of its meshd"
	case m.watch.astrayFor >= settle:
		return "it does not reach the holder on the link, but other nodes do"
	}
	return m.failure
}

// offline reports whether the node has lost its witness and all peers for a time. If it has outlived its peers, it is the last one
// standing, and nobody would gain if it gave up.
func (m *machine) offline(since ticks) bool {
	silence := m.peers.silence()
	outlived := m.now-silence < m.witnessAt-settle
	return m.witnessMissed >= since && silence > since && !outlived
}

// lone reports whether the node has lately been without a majority. It lasts beyond the end of a partition, when it is compared.
func (m *machine) lone() bool { return m.now-m.loneAt < settle }

// inCluster reports whether the node is in contact with the managers or with most candidates.
func (m *machine) inCluster() bool { return m.in.connected || m.peers.majority(m.others, fresh) }

// count adds a tick to the time for which a condition has held, and returns that time.
func count(t *ticks, holds bool) ticks {
	if *t++; !holds {
		*t = 0
	}
	return *t
}
