package agent

import (
	"context"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// Addresses returns what this node says about the floating addresses, and a channel that is closed when that may have changed.
func (a *Agent) Addresses() (protocol.AddressReport, <-chan struct{}) {
	if a.cfg.Floating == nil {
		return protocol.AddressReport{}, nil
	}
	statuses, changed := a.cfg.Floating()
	return protocol.AddressReport{Statuses: statuses}.Of(a.cfg.NodeID), changed
}

// runAddressReporter tells the manager of a session about the floating addresses, and again after each change. It sends nothing in a
// cluster without them.
func (a *Agent) runAddressReporter(ctx context.Context, addr string) error {
	var sent protocol.AddressReport
	for failures := 0; ; {
		report, changed := a.Addresses()
		var retry <-chan time.Time
		if failures > 0 || !slices.Equal(report.Statuses, sent.Statuses) { // a call that failed may still have been stored
			if err := a.call(ctx, addr, protocol.PathAddresses, report, &struct{}{}); err != nil {
				a.log.Debug("cannot report floating addresses, retrying", "error", err)
				failures++
				retry = time.After(a.cfg.Backoff.Delay(failures))
			} else {
				sent, failures = report, 0
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-retry:
		}
	}
}
