package node

import (
	"context"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// reach implements agent.Config.Reach.
func (n *Node) reach() (protocol.NAT, bool) {
	rec := n.Record()
	return rec.NAT, rec.Unreached
}

// announceReached tells the managers when a new node has a path to another one, so that it gets tasks.
func (n *Node) announceReached(ctx context.Context) error {
	if !n.Record().Unreached {
		return nil
	}
	pause := tick.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}
	for !n.cfg.ReachesPeer() {
		if !tick.Sleep(ctx, pause.Next()) {
			return nil
		}
	}
	n.changeRecord(func(rec *Record) { rec.Unreached = false })
	n.Agent.Announce()
	return nil
}

// AwaitPeer waits until the managers know that a new node has a path to another one. It reports false after the time for two handshakes.
func (n *Node) AwaitPeer(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 8*time.Second)
	defer cancel()
	for n.unreached.Load() {
		if !tick.Sleep(ctx, 10*time.Millisecond) {
			return !n.Record().Unreached
		}
	}
	return true
}
