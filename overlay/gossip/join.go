package gossip

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// The backoff of join, and how many nodes it contacts per round.
const (
	firstJoinPause  = 50 * time.Millisecond
	joinPauseFactor = 2
	joinsAtOnce     = 3
	// joinPausePerMember limits the connections to one missing node to fifty per second, whatever the
	// cluster's size.
	joinPausePerMember = 20 * time.Millisecond
	minJoinPause       = time.Second
	// completePause is the pause while no member is missing.
	completePause = 10 * time.Second
)

// join contacts missing members as long as there are any: at the start, and after a partition that lasted
// longer than memberlist remembers nodes.
func (g *Gossip) join(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	pause := firstJoinPause
	var w missingWarning
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.joinNow:
			pause = firstJoinPause
		case <-timer.C:
		}
		_, members := g.settings()
		if list := g.memberlist(); list != nil {
			unseen := missing(g.cfg.NodeID, members, g.Alive())
			if w.due(len(unseen), time.Now()) {
				g.log.Warn("nodes unreachable by gossip, only managers will detect their failure: check that the port is open for TCP and UDP",
					"port", g.cfg.Addr.Port(), "missing", len(unseen), "one", unseen[0].ID)
			}
			unknown := missing(g.cfg.NodeID, members, alive(list))
			if len(unseen)+len(unknown) == 0 {
				timer.Reset(tick.Next(completePause))
				continue
			}
			g.joinSome(ctx, list, unknown)
		}
		timer.Reset(pause + rand.N(pause))
		pause = min(joinPauseFactor*pause, max(minJoinPause, time.Duration(len(members))*joinPausePerMember))
	}
}

// joinSome contacts some of the missing nodes. Each one that answers sends its complete list.
func (g *Gossip) joinSome(ctx context.Context, list *roster, missing []Member) {
	rand.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	for _, m := range missing[:min(joinsAtOnce, len(missing))] {
		// Memberlist's connection attempts cannot be canceled, so first check that the machine responds.
		tctx, cancel := context.WithTimeout(ctx, connectTimeout)
		there := g.cfg.Reach(tctx, m.Addr)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if !there || alive(list)[m.ID] {
			continue
		}
		if _, err := list.Join([]string{m.ID + "/" + m.Addr.String()}); err != nil {
			g.log.Debug("node does not take part in gossip yet", "node", m.ID, "address", m.Addr, "error", err)
		}
	}
}
