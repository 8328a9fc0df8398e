package agent

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// runAcker sends the revisions that the kernel has applied when they change, and in response to
// each heartbeat. If heartbeats are late, it sends an acknowledgement after AckPeriod to show
// that the node is alive. A manager sends the heartbeats of all nodes at the same time, so that
// the responses arrive together and wake it once rather than a thousand times.
func (a *Agent) runAcker(ctx context.Context, addr string, heartbeats <-chan time.Duration) error {
	acks, err := a.cfg.Client.OpenSink(ctx, addr, protocol.PathAcks)
	if err != nil {
		return fmt.Errorf("acknowledge: %w", err)
	}
	defer acks.Close()
	var sent protocol.Ack
	heartbeat := protocol.DefaultHeartbeat
	for {
		held, changed := a.cfg.Dataplane.AppliedRevisions()
		ack := protocol.Ack{Networks: held, PolicyError: a.policyError(), ProxyBehind: a.cfg.ProxyBehind != nil && a.cfg.ProxyBehind()}
		if sent.Networks != nil && maps.Equal(held, sent.Networks) && ack.PolicyError == sent.PolicyError && ack.ProxyBehind == sent.ProxyBehind {
			ack = protocol.Ack{Same: true}
		} else {
			sent = ack
		}
		if err := acks.Send(ack); err != nil {
			return fmt.Errorf("acknowledge: %w", err)
		}
		// A timer that is reset would still wake the process at its former time.
		timer := time.NewTimer(protocol.Jittered(cmp.Or(a.cfg.AckPeriod, protocol.AckPeriod(heartbeat))))
		select {
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		case <-timer.C:
		case heartbeat = <-heartbeats:
		case <-changed:
		}
		timer.Stop()
	}
}
