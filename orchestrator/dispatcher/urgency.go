package dispatcher

import (
	"context"
	"time"
)

// urgency is how soon a node has to hear of a change.
//
// A change of a network or of a node concerns many sessions. Each message takes a manager about a tenth of a millisecond of
// processor time. If a thousand sessions got each change at once while many nodes join or tasks start, there would be no
// time for anything else. So the more sessions a manager has, the longer they wait after their last message, and get several
// changes together.
type urgency int

const (
	// ofNodes are changes of other nodes. Gossip tells much earlier which of them cannot be reached, and what nodes need to
	// know of a new one comes with the first endpoint there, in the same message.
	ofNodes urgency = iota
	// ofNetworks are changes of services and endpoints on the node's networks.
	ofNetworks
	// ofTasks are changes of the node itself, of its tasks and of network policy. They do not wait for those of others.
	ofTasks
	// ofSleep are changes for which held connections wait.
	ofSleep
)

// Times between two messages of a session, for each session of this manager.
const (
	pauseOfNodes    = 2 * time.Millisecond
	pauseOfNetworks = 100 * time.Microsecond
)

// pause returns the least time between two messages of a session.
func (d *Dispatcher) pause(u urgency) time.Duration {
	out := d.cfg.Coalesce
	switch sessions := time.Duration(d.sessionCount()); u {
	case ofNodes:
		out = max(out, min(sessions*pauseOfNodes, d.liveness.Period()))
	case ofNetworks:
		out = max(out, min(sessions*pauseOfNetworks, d.cfg.Heartbeat/2))
	case ofTasks:
	case ofSleep:
		return 0
	}
	return out
}

// awaitTurn waits until a session may send its next message. sent is when it sent the last one.
func (d *Dispatcher) awaitTurn(ctx context.Context, s *session, sent time.Time) error {
	for {
		pause := d.pause(s.urgency()) - time.Since(sent)
		if pause <= 0 {
			select {
			case <-s.wake: // the next message has that change, too
			default:
			}
			return nil
		}
		turn := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			turn.Stop()
			return context.Cause(ctx)
		case <-s.hurry:
			turn.Stop()
		case <-turn.C:
		}
	}
}
