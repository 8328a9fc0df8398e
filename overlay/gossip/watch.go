package gossip

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// Each node watches the next two in ID order, so that every machine is probed once per watchInterval regardless of cluster size.
// Other nodes learn of a missed probe from the watchers, check the machine themselves, and pass the report on if it does not
// respond.

// watchedPeer is a watched member.
type watchedPeer struct {
	prober
	addr netip.AddrPort
	// probed is when the pending probe was sent, or zero if there is none.
	probed time.Time
}

// watch probes the watched machines until ctx ends.
func (g *Gossip) watch(ctx context.Context) error {
	peers := map[string]*watchedPeer{}
	defer func() {
		for _, d := range peers {
			d.close()
		}
	}()
	return tick.Every(ctx, watchInterval, func() { g.probeWatched(peers, time.Now()) })
}

// probeWatched evaluates the pending probes and sends new ones. A machine's watchers take turns based on the wall clock, which is
// accurate enough for that. peers holds the open probers by node ID.
func (g *Gossip) probeWatched(peers map[string]*watchedPeer, now time.Time) {
	members := g.watchedMembers()
	for id, d := range peers {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.ID == id && m.Addr == d.addr }) {
			d.close()
			delete(peers, id)
		}
	}
	turn := int(now.Round(watchInterval).UnixNano() / int64(watchInterval))
	for i, m := range members {
		d := peers[m.ID]
		if d == nil {
			at, err := g.open(m.Addr)
			if err != nil {
				continue // for example, out of file descriptors
			}
			d = &watchedPeer{prober: at, addr: m.Addr}
			peers[m.ID] = d
		}
		if !d.probed.IsZero() && now.Sub(d.probed) >= answerTime { // the gap can be shorter if the previous tick was late
			d.probed = time.Time{}
			if !d.answered() {
				g.addUnanswered(m.ID)
				g.reportMissedProbe(m.ID)
			}
		}
		if d.probed.IsZero() && (turn+i)%watchers == 0 {
			d.probe()
			d.probed = now
		}
	}
}

// watched returns the members that node self must probe: its successors in ID order, up to the second one that is itself a watcher.
// Every node then has two watchers, even though nodes without a running daemon do not watch. Only members in can are considered;
// see view.answering.
func watched(self string, members []Member, watching, can map[string]bool) []Member {
	var before, after []Member
	for _, m := range members {
		switch c := strings.Compare(m.ID, self); {
		case c < 0:
			before = append(before, m)
		case c > 0:
			after = append(after, m)
		}
	}
	byID := func(a, b Member) int { return strings.Compare(a.ID, b.ID) }
	slices.SortFunc(before, byID)
	slices.SortFunc(after, byID)
	var out []Member
	others := 0
	for _, m := range append(after, before...) {
		if others == watchers || len(out) == maxWatched {
			break
		}
		if can[m.ID] {
			out = append(out, m)
		}
		if watching[m.ID] && can[m.ID] {
			others++
		}
	}
	return out
}

func (g *Gossip) watchedMembers() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.watched
}

// addUnanswered makes the loop check a member that missed a probe.
func (g *Gossip) addUnanswered(id string) {
	if _, listed := g.gate.member(id); !listed {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unanswered[id] = true
	tick.Wake(g.wake)
}

func (g *Gossip) takeUnanswered() map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := g.unanswered
	g.unanswered = map[string]bool{}
	return out
}
