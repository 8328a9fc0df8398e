package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// renewRetry is the pause after a failed renewal.
const renewRetry = 5 * time.Second

// renewCheck is how often the clock is read. Timers do not count the time for which a machine is suspended.
const renewCheck = 10 * time.Second

// ErrRefused is why a node ends when its certificate has expired and it gets no new one, because it was removed from the cluster.
var ErrRefused = fmt.Errorf("certificate expired: %w", agent.ErrRemoved)

// renew renews the certificate at half of its validity, immediately if it is not valid, and when the managers want another issuer.
func (n *Node) renew(ctx context.Context) error {
	var want *protocol.Trust
	wait, settled := time.Duration(0), false
	for {
		select {
		case <-ctx.Done():
			return nil
		case t := <-n.trust:
			want = &t
		case <-time.After(wait):
			if wait = tick.Next(renewCheck); settled && !n.isRenewalDue() {
				continue
			}
		}
		err := n.certify(ctx, want)
		switch wait, settled = renewRetry, err == nil; {
		case settled:
		case errors.Is(err, certs.ErrBlocked) && (n.provisional.Load() || time.Now().After(n.Keeper.NotAfter())):
			return ErrRefused // without a certificate the agent gets no session, in which it would learn this
		case ctx.Err() == nil:
			n.log.Warn("cannot renew certificate, trying again",
				"error", err, "expires", n.Keeper.NotAfter(), "retry", renewRetry)
		}
	}
}

func (n *Node) isRenewalDue() bool {
	return n.provisional.Load() || !time.Now().Before(n.Keeper.RenewAt()) || n.isCertificateAhead()
}

// isCertificateAhead reports whether the certificate may come from a clock that was ahead. If its successor is not valid yet either, this
// node's clock is behind, and further renewals would not help.
func (n *Node) isCertificateAhead() bool {
	from := n.Keeper.NotBefore()
	return time.Now().Before(from) && !from.Equal(n.confirmedFrom)
}

// certify renews the certificate if necessary, and reports its issuer to the managers.
func (n *Node) certify(ctx context.Context, want *protocol.Trust) error {
	if reverted, err := n.Keeper.Revert(); reverted {
		n.log.Warn("certificate was renewed under a wrong clock, using the earlier one again", "expires", n.Keeper.NotAfter())
	} else if err != nil {
		return err
	}
	_, issuer := n.Keeper.Issuer()
	current := want == nil || bytes.Equal(issuer, want.Issuer) && bytes.Equal(n.Keeper.RootPEM(), want.Root)
	if !current || n.isRenewalDue() {
		if err := n.renewOnce(ctx); err != nil {
			return err
		}
		if from := n.Keeper.NotBefore(); time.Now().Before(from) {
			n.confirmedFrom = from
		}
		n.provisional.Store(false)
		n.log.Info("certificate renewed", "expires", n.Keeper.NotAfter())
	}
	if want == nil {
		return nil // no session with a manager yet
	}
	return tryManagers(ctx, n.preferred(), func(addr string) error { return admission.ReportTrust(ctx, n.Client, addr, n.Keeper) })
}

func (n *Node) renewOnce(ctx context.Context) error {
	if n.Manager != nil && n.Manager.Renew(ctx, n.Keeper) == nil {
		return nil
	}
	if n.isCertificateAhead() { // the managers would refuse the connection
		return n.Keeper.Anonymously(func() error { return n.askForRenewal(ctx) })
	}
	return n.askForRenewal(ctx)
}

// askForRenewal asks the managers in turn. If none renews the certificate, a refusal as removed takes precedence over other errors.
func (n *Node) askForRenewal(ctx context.Context) error {
	var removed error
	err := tryManagers(ctx, n.preferred(), func(addr string) error {
		err := admission.RenewIf(ctx, n.Client, addr, n.Keeper, n.inRaft(), n.acceptRole(ctx))
		if errors.Is(err, certs.ErrBlocked) {
			removed = err
		}
		return err
	})
	if err != nil && removed != nil {
		return removed
	}
	return err
}
