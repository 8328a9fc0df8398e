package gossip

import "time"

// suspect is a node that did not answer a probe, that memberlist considers dead, or that has not been reached yet.
type suspect struct {
	// unanswered is set if the node missed a probe, from this node or another, and has not been checked since.
	unanswered bool
	// silent is set if the machine was reachable before but did not respond to the last check.
	silent bool
	// since is when the machine became silent.
	since time.Time
	// alive is set if memberlist considers the node alive.
	alive bool
	// checking is set while a check is running.
	checking bool
	// due is the time of the next check.
	due time.Time
	// failed counts consecutive inconclusive checks: the TCP probe failed, but the daemon replied over UDP or the port was never
	// reachable.
	failed int
}

// downNodes returns the members to take out of service: those that are silent, and those that left. last is
// its previous result.
//
// If more than half of the other nodes seem dead at once, the fault is probably local: a cable, a firewall or CPU starvation.
// Taking them out of service would leave this node without backends, for no gain. If this node is cut off, it cannot reach them
// anyway, and if only gossip fails, they still serve. In that case no more silent nodes are added, and only the managers, which use
// a separate connection, can take them out of service. Nodes that the managers consider down and nodes that are shutting down are
// no evidence of a local fault, and are not counted.
func downNodes(self string, members []Member, suspects map[string]suspect, left, last map[string]bool) map[string]bool {
	others, silent := 0, 0
	out := map[string]bool{}
	for _, m := range members {
		if m.ID == self {
			continue
		}
		dead := suspects[m.ID].silent
		if dead || left[m.ID] {
			out[m.ID] = true
		}
		if m.GivenUp || m.Leaving || left[m.ID] {
			continue
		}
		others++
		if dead {
			silent++
		}
	}
	if 2*silent <= others {
		return out
	}
	for id := range out {
		if !last[id] && !left[id] {
			delete(out, id)
		}
	}
	return out
}

// doubted returns the members that are silent but not down, and those of which this daemon has never heard.
func (s *view) doubted(self string, members []Member, now time.Time) map[string]bool {
	out := map[string]bool{}
	for _, m := range members {
		d := s.suspects[m.ID]
		unknown := !s.reached[m.ID] && !d.alive && !now.Before(s.joinedBy)
		if m.ID != self && !m.GivenUp && !s.down[m.ID] && (d.silent || unknown) {
			out[m.ID] = true
		}
	}
	return out
}

// missingWarning decides when to log that nodes are missing.
type missingWarning struct {
	since  time.Time
	logged bool
}

// warnAfter is how long nodes may be missing before that is logged. Managers notice dead nodes much sooner.
const warnAfter = 30 * time.Second

// due reports whether to log a warning now. It returns true once per uninterrupted period with missing nodes.
func (w *missingWarning) due(missing int, now time.Time) bool {
	if missing == 0 {
		*w = missingWarning{}
		return false
	}
	if w.since.IsZero() {
		w.since = now
	}
	if w.logged || now.Sub(w.since) < warnAfter {
		return false
	}
	w.logged = true
	return true
}

// missing lists the members to contact: those that are neither alive nor considered down by managers.
func missing(self string, members []Member, alive map[string]bool) []Member {
	var out []Member
	for _, m := range members {
		if m.ID != self && !m.GivenUp && !alive[m.ID] && m.Addr.IsValid() {
			out = append(out, m)
		}
	}
	return out
}
