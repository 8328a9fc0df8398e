package overlay

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/probe"
)

const (
	// refreshInterval is how often the routes to all peers are read.
	refreshInterval = 30 * time.Second
	// settleTime is the pause between a change by others and its repair. Changes come in series.
	settleTime = 50 * time.Millisecond
	// firstRetry and maxRetry bound the pause before a watcher that ended is started again.
	firstRetry, maxRetry = 100 * time.Millisecond, 5 * time.Second
)

// Run repairs what other programs change, retries what failed, and responds to the probes of peers, until ctx ends.
func (o *Overlay) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer o.routes.attached.Start(ctx, o.routeNewContainers)()
	defer o.probing.Start(ctx, o.probePeers)()
	defer o.switching.Start(ctx, o.switchPairs)()
	stopResponder, _ := o.responder.Start() // the next reconcile repeats what has failed, and logs it
	defer stopResponder()
	var others sync.WaitGroup
	others.Go(func() { o.watch(ctx, link.Watch) })
	others.Go(func() { o.watch(ctx, nft.Watch) })
	others.Go(func() { o.watch(ctx, link.WatchIPsec) })
	others.Go(func() { o.watch(ctx, link.WatchRules) })
	if o.cfg.Relay != nil {
		others.Go(func() { o.watch(ctx, o.cfg.Relay.Watch) })
	}
	o.repair(ctx)
	cancel()
	others.Wait()
	return nil
}

// watch requests a reconcile when the kernel reports a change, until ctx ends. A watcher ends when it
// loses messages because the kernel's buffer was full, and is started again. Each watcher reports a change
// when it starts, so that nothing is missed in between.
func (o *Overlay) watch(ctx context.Context, watcher func(ctx context.Context, changed func()) error) {
	retry := tick.Backoff{Min: firstRetry, Max: maxRetry}
	for {
		began := time.Now()
		err := watcher(ctx, o.requestReconcile)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > maxRetry {
			retry.Reset()
		}
		pause := retry.Next()
		o.cfg.Logger.Warn("lost notifications of network changes", "error", err, "retry", pause)
		if !tick.Sleep(ctx, pause) {
			return
		}
	}
}

// repair compares with the kernel periodically, and soon after a requested reconcile. The first
// request of a series sets the time, so that a long series does not delay the repair.
func (o *Overlay) repair(ctx context.Context) {
	retry := tick.Backoff{Min: 500 * time.Millisecond, Max: refreshInterval}
	timer := time.NewTimer(o.cfg.Resync)
	defer timer.Stop()
	var refreshed time.Time
	soon := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
			if !soon {
				soon = true
				timer.Reset(settleTime)
			}
			continue
		case <-timer.C:
		}
		now := time.Now()
		fresh := soon || now.Sub(refreshed).Round(time.Second) >= refreshInterval
		if fresh {
			refreshed = now
		}
		soon = false
		if err := o.repairOnce(now, fresh); err != nil {
			o.cfg.Logger.Warn("overlay is incomplete", "error", err)
			timer.Reset(retry.Next())
			continue
		}
		retry.Reset()
		timer.Reset(min(o.nextRepair(now), tick.Next(o.cfg.Resync)))
	}
}

func (o *Overlay) repairOnce(now time.Time, fresh bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	err := errors.Join(o.ports.removeUnused(o.kernel, o.cfg.Logger, now), o.restorePorts(now), o.reconcileOnce(true, fresh))
	return errors.Join(err, o.encryption.unsaved, o.pairs.unsaved)
}

// nextRepair returns how long the next comparison with the kernel may wait.
func (o *Overlay) nextRepair(now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ports.untilNext(now, o.cfg.Resync)
}

// needsProbes reports whether a peer may receive direct frames, or handshakes are awaited. o.mu is held.
func (o *Overlay) needsProbes() bool { return o.awaitsHandshakes() || len(o.direct.probes) > 0 }

// awaitsHandshakes reports whether keys are being rotated, or a peer is new. o.mu is held.
func (o *Overlay) awaitsHandshakes() bool {
	_, rotating := o.encryption.ring.Rotating()
	return rotating || o.reach.awaitsHandshake(time.Now())
}

// probePeers checks direct routing and handshakes while that is needed, until ctx ends.
func (o *Overlay) probePeers(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var last time.Time
	err := tick.Every(ctx, probe.Interval, func() {
		if time.Since(last) < probe.Interval/2 { // this node was late, and peers need time to answer
			return
		}
		if !o.probeOnce() {
			cancel()
		}
		last = time.Now()
	})
	if err != nil {
		o.cfg.Logger.Error("cannot probe direct routing", "error", err)
	}
}

// probeOnce ignores errors of reconcile, since Run retries what failed.
func (o *Overlay) probeOnce() (again bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	changed, err := o.direct.check(o.kernel, o.cfg.Logger)
	if err != nil {
		o.cfg.Logger.Debug("probing peers failed", "error", err)
	}
	if changed || o.awaitsHandshakes() {
		_ = o.reconcile(false)
	}
	return o.needsProbes()
}
