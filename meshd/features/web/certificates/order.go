package certificates

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3/acme"
)

const (
	// maxOrders limits concurrent certificate orders.
	maxOrders = 1000
	// orderTimeout limits an order. certmagic starts one per second, so it may wait for maxOrders seconds.
	orderTimeout = 30 * time.Minute
	// storageRetry is the retry delay after a storage error, which happens while meshd restarts.
	storageRetry = 2 * time.Second
	// pollInterval is how often a node polls the storage while it waits for a certificate. A change notification usually arrives first.
	pollInterval = 5 * time.Second
	// checkInterval is the longest time between two checks of a certificate. Timers do not follow changes of the clock.
	checkInterval = 15 * time.Minute
	// adviceInterval is how often the CA is asked whether a certificate should be renewed early, as after its revocation.
	adviceInterval = 6 * time.Hour
)

// schedule says when a certificate is renewed.
type schedule struct {
	cert   *tls.Certificate
	due    time.Time
	advice time.Time // when to ask the CA for an earlier time
	rest   time.Time // the end of the pause after an order, in case the new certificate is due at once by this node's clock
}

// maintain keeps the certificate for a name loaded until ctx is done. While it is this node's turn, it also orders and renews it.
func (p *Provider) maintain(ctx context.Context, n *name) {
	for s := new(schedule); ctx.Err() == nil; {
		pause := min(p.step(ctx, n, s), checkInterval)
		if !n.isReady() {
			pause = min(pause, pollInterval)
		}
		select {
		case <-n.changed:
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// step does what is due for a name, and returns the time until the next step.
func (p *Provider) step(ctx context.Context, n *name, s *schedule) time.Duration {
	cert, err := p.load(ctx, n)
	if err != nil {
		n.failure.Store(&failure{Text: err.Error()})
		return storageRetry
	}
	if !same(cert, s.cert) {
		s.cert, s.due, s.advice = cert, lastPart(cert, 3), time.Now().Add(rand.N(p.adviceInterval))
	}
	failed := p.loadFailure(ctx, n.text)
	n.failure.Store(failed)
	term := n.issuance.turn.Load()
	if term == nil || p.leftToWildcard(n) != nil {
		return checkInterval
	}
	ctx, cancel := term.limit(ctx)
	defer cancel()
	if valid(cert) && n.issuance.acme != nil && time.Now().After(s.advice) {
		s.advice = time.Now().Add(p.adviceInterval)
		info, err := n.issuance.acme.GetRenewalInfo(ctx, certmagic.Certificate{Certificate: *cert})
		if err == nil && info.SelectedTime.Before(s.due) { // not every CA gives advice
			s.due = info.SelectedTime
		}
	}
	pause := max(time.Until(s.due), time.Until(s.rest))
	if failed != nil && failed.Conditions == p.conditions(ctx, n) {
		pause = max(pause, time.Until(p.next(failed)))
	}
	if pause > 0 {
		return min(pause, p.adviceInterval)
	}
	// Without a record of the failure, nothing else would delay the next order.
	if err := p.order(ctx, n, cert); ctx.Err() == nil && (err == nil || errors.Is(err, errUnrecorded)) {
		s.rest = time.Now().Add(p.pauses[0])
	}
	return 0
}

// leftToWildcard returns the wildcard whose certificate serves a name, or nil if the name needs its own. That is also so when
// orders for the wildcard fail and time runs out.
func (p *Provider) leftToWildcard(n *name) *name {
	w := p.state.Load().names[covering(n.text)]
	if w == nil || w.failure.Load() != nil && time.Now().After(lastPart(n.cert.Load(), 6)) {
		return nil
	}
	return w
}

// errReplaced stops an order because another node has just done the work.
var errReplaced = errors.New("the certificate was replaced meanwhile")

// order replaces the certificate old, which may be nil, and publishes the result to all nodes.
func (p *Provider) order(ctx context.Context, n *name, old *tls.Certificate) error {
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	conditions, retry := p.conditions(ctx, n), p.loadFailure(ctx, n.text) != nil
	begin := func(ctx context.Context) error {
		if now, _ := p.load(ctx, n); valid(now) && !same(now, old) {
			return errReplaced
		}
		if !retry {
			return nil
		}
		retry = false
		return n.issuance.rehearse(ctx, n.text)
	}
	limited, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	err := p.issue(limited, n, old != nil, begin)
	if problem, ok := errors.AsType[acme.Problem](err); old != nil && err != nil && !errors.Is(err, errReplaced) && (!ok || !ofChallenge(problem)) {
		// Only the account that ordered a certificate may name it, and each email address has its own account. CAs differ in the error.
		err = p.issue(limited, n, false, begin)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	defer p.stored([]string{failureKey(n.text)})
	return p.report(ctx, n, conditions, err)
}
