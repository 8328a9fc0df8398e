package gossip

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/tick"
)

// check probes a machine over TCP with sign, pings its daemon over UDP, and sends the result to the loop. unanswered is set if the
// node recently missed a probe. In that case, check also notifies other nodes unless the first attempt succeeds promptly.
func (g *Gossip) check(ctx context.Context, m Member, sign func(context.Context, netip.AddrPort) bool, unanswered bool) {
	checking, end := context.WithCancel(ctx)
	defer end()
	var answered atomic.Bool
	var tries sync.WaitGroup
	for i := range checkTries {
		tries.Go(func() {
			delay := time.Duration(i) * checkTime / checkTries
			if !tick.Sleep(checking, delay) {
				return
			}
			if i == 1 && unanswered {
				g.reportMissedProbe(m.ID)
			}
			// The time counts from here, so that a daemon which has waited for a processor does not blame the peer.
			trying, cancel := context.WithTimeout(checking, checkTime-delay)
			defer cancel()
			if sign(trying, m.Addr) {
				answered.Store(true)
				end()
			}
		})
	}
	pinging, cancel := context.WithTimeout(checking, checkTime)
	defer cancel()
	heard := g.Ping(pinging, m.ID, m.Addr) == nil
	tries.Wait()
	if ctx.Err() != nil {
		return
	}
	select {
	case g.results <- result{id: m.ID, silent: !answered.Load(), udpReplied: heard}:
	case <-ctx.Done():
	}
}

// checkPort checks whether a node's port is closed.
func (g *Gossip) checkPort(ctx context.Context, m Member) {
	tctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	state := portSilent
	switch err := dialer(g.cfg.Addr.Addr()).connect(tctx, m.Addr); {
	case err == nil:
		state = portOpen
	case errors.Is(err, unix.ECONNREFUSED):
		state = portClosed
	}
	if ctx.Err() != nil {
		return
	}
	select {
	case g.results <- result{id: m.ID, port: state}:
	case <-ctx.Done():
	}
}
