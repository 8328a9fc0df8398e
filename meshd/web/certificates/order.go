package certificates

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"
)

const (
	// maxOrders limits concurrent certificate orders.
	maxOrders = 1000
	// storageRetry is the retry delay after a storage error, which happens while meshd restarts.
	storageRetry = 2 * time.Second
	// pollInterval is how often a node polls the storage while it waits for a certificate. A change notification usually arrives first.
	pollInterval = 5 * time.Second
)

// retryPauses returns the backoff schedule for failed orders. The last delay repeats. Let's Encrypt allows five failures per name
// per hour.
func retryPauses() []time.Duration {
	return []time.Duration{time.Minute, 5 * time.Minute, 15 * time.Minute, 40 * time.Minute, time.Hour}
}

// errExpired means that the stored certificate has expired.
var errExpired = errors.New("the certificate has expired")

// obtain loads the certificate for a name, or orders it if this node holds the order lock. From then on, the cache renews it.
func (p *Provider) obtain(ctx context.Context, n *name) {
	for ctx.Err() == nil {
		err := p.load(ctx, n)
		switch {
		case err == nil:
			return
		case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errExpired):
			n.failure.Store(&failure{Text: err.Error()})
			wait(ctx, nil, storageRetry)
		case p.awaitTurn(ctx, n):
			p.order(ctx, n)
		}
	}
}

// load loads the certificate for a name from the storage and evicts the previous one from the cache.
func (p *Provider) load(ctx context.Context, n *name) error {
	cert, err := n.issuance.renew.CacheManagedCertificate(ctx, n.text)
	if err != nil {
		return err
	}
	var old []string
	for _, other := range p.cache.AllMatchingCertificates(n.text) {
		if other.Names[0] == n.text && other.Hash() != cert.Hash() {
			old = append(old, other.Hash())
		}
	}
	p.cache.Remove(old)
	if cert.Expired() {
		n.ready.Store(false)
		return errExpired
	}
	n.failure.Store(p.loadFailure(ctx, n.text))
	n.ready.Store(true)
	return nil
}

// order orders the certificate for a name, unless it is still backing off from a failed order.
func (p *Provider) order(ctx context.Context, n *name) {
	count := 0
	if f := p.loadFailure(ctx, n.text); f != nil {
		n.failure.Store(f)
		if pause := time.Until(p.next(f)); pause > 0 {
			wait(ctx, n.stored, min(pause, pollInterval))
			return
		}
		count = f.Count
	}
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return
	}
	err := n.issuance.order.RenewCertAsync(context.WithValue(ctx, failuresKey{}, &count), n.text, false) // orders it if there is none
	if ctx.Err() == nil && !errors.Is(err, errOtherNode) {
		p.report(ctx, n, err)
	}
}

// wait blocks until signal fires, pause has elapsed or ctx is done.
func wait(ctx context.Context, signal <-chan struct{}, pause time.Duration) {
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-signal:
	case <-t.C:
	case <-ctx.Done():
	}
}

// errOtherNode aborts an order that this node is not responsible for.
var errOtherNode = errors.New("another node orders the certificates, or no service asks for this one any more")

func isOrderEvent(event string) bool {
	return event == "cert_obtaining" || event == "cert_obtained" || event == "cert_failed"
}

// event is certmagic's event hook. It aborts orders that this node is not responsible for, and records the results of renewals.
// Without it, all nodes would try to renew at once when the responsible node fails to.
func (p *Provider) event(ctx context.Context, event string, data map[string]any) error {
	text, _ := data["identifier"].(string)
	n := p.state.Load().names[text]
	if event == "cert_obtaining" {
		if n == nil || !p.holdsOrderLock() {
			return certmagic.ErrNoRetry{Err: errOtherNode}
		}
		return nil
	}
	if renewal, _ := data["renewal"].(bool); renewal && n != nil && n.ready.Load() {
		err, _ := data["error"].(error)
		p.report(ctx, n, err)
	}
	return nil
}

// failure records why the last order for a name failed. It is kept in the shared storage, so that users can see it on every node
// and a node that takes over continues the backoff.
type failure struct {
	Text  string
	Count int // failed orders since the last certificate; zero if none was attempted
	At    time.Time
}

// next returns when the next order may begin.
func (p *Provider) next(f *failure) time.Time {
	return f.At.Add(p.pauses[min(max(f.Count, 1), len(p.pauses))-1])
}

func (p *Provider) explain(f *failure) string {
	if f.Count == 0 {
		return f.Text
	}
	return fmt.Sprintf("%s; next attempt at %s", f.Text, p.next(f).UTC().Format("15:04 UTC"))
}

// report publishes the result of an order to all nodes.
func (p *Provider) report(ctx context.Context, n *name, err error) {
	var serr error
	if err == nil {
		n.failure.Store(nil)
		if p.storage.Exists(ctx, failureKey(n.text)) {
			serr = p.storage.Delete(ctx, failureKey(n.text))
		}
	} else {
		f := &failure{Text: err.Error(), Count: 1, At: time.Now()}
		if before := p.loadFailure(ctx, n.text); before != nil {
			f.Count += before.Count
		}
		n.failure.Store(f)
		serr = p.storeFailure(ctx, n.text, f)
	}
	if serr != nil {
		p.logger.Warn("other nodes do not hear of an order", zap.String("name", n.text), zap.Error(serr))
	}
}
