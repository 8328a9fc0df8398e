package certificates

import (
	"context"
	"crypto/rand"
	"errors"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"

	"github.com/meshd/meshd/internal/tick"
)

// All nodes learn of a new host at the same time. If each tried to order its certificate, they would queue on the same lock.
// Instead, the node that holds a lock orders and renews the certificates, and the others load them from the storage.

// sharedStorage is a certificate storage that all nodes of a cluster share. Package storage implements it.
type sharedStorage interface {
	// Lead calls work while this process holds the lock. It returns when ctx is done.
	Lead(ctx context.Context, lock string, work func(context.Context))
	// Changes returns a channel with the keys of files that any node has stored or removed.
	Changes() <-chan []string
	// Err returns why the storage cannot be used at the moment, or nil.
	Err() error
}

const (
	// orderLock is for certificates whose challenges arrive on the ports for HTTP and HTTPS. Only nodes that have one of the ports
	// compete for it. portlessLock is for all other certificates.
	orderLock, portlessLock = "order certificates", "order certificates without ports"
	// freedFile gets a new random value when the ports of a node become free.
	freedFile = "ports-freed"
	// Every cleanInterval, certificates that expired more than expiredFor ago are removed.
	cleanInterval, expiredFor = 24 * time.Hour, 14 * 24 * time.Hour
)

// turn holds a term while this node has a lock.
type turn struct{ atomic.Pointer[term] }

// term is the time for which a node has a lock.
type term struct{ ended <-chan struct{} }

// limit returns a context that also ends with the term.
func (t *term) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-t.ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// compete competes for a lock until ctx is done.
func (p *Provider) compete(ctx context.Context, lock string, t *turn) {
	s, shared := p.storage.(sharedStorage)
	work := func(ctx context.Context) {
		now := &term{ctx.Done()}
		t.Store(now)
		context.AfterFunc(ctx, func() { t.CompareAndSwap(now, nil) })
		p.wakeAll()
		if shared && lock == portlessLock {
			p.clean(ctx)
		}
		<-ctx.Done()
	}
	if shared {
		s.Lead(ctx, lock, work)
	} else {
		work(ctx)
	}
}

// SetPortHolder names what has this node's ports for HTTP and HTTPS, or "" if the proxy has one of them. Only then does this node
// place orders whose challenges arrive there.
func (p *Provider) SetPortHolder(holder string) {
	if before := p.portHolder.Swap(&holder); before == nil || (*before == "") != (holder == "") {
		tick.Wake(p.portsChanged)
	}
}

// followPorts competes for orderLock whenever the ports are free, until ctx is done.
func (p *Provider) followPorts(ctx context.Context) {
	for wasTaken := false; ctx.Err() == nil; {
		select {
		case <-p.portsChanged: // the next line sees that change
		default:
		}
		holder := p.portHolder.Load()
		free, withdraw := context.WithCancel(ctx)
		go func() {
			defer withdraw()
			select {
			case <-p.portsChanged:
			case <-ctx.Done():
			}
		}()
		if holder != nil && *holder == "" {
			if wasTaken { // orders of other nodes may have failed because their challenges came here
				if err := p.storage.Store(ctx, freedFile, []byte(rand.Text())); err != nil {
					p.logger.Warn("backoff of failed orders not reset", zap.Error(err))
				}
			}
			p.compete(free, orderLock, &p.withPorts)
		}
		wasTaken = holder != nil && *holder != ""
		<-free.Done()
	}
}

// blockerFor returns why this node cannot order a certificate for a name, or "".
func (p *Provider) blockerFor(n *name) string {
	if holder := p.portHolder.Load(); holder != nil && *holder != "" && n.issuance.turn == &p.withPorts {
		return "this node orders no certificate while " + *holder + " has the ports for HTTP and HTTPS"
	}
	return ""
}

// followStorage handles changes to the storage until ctx is done.
func (p *Provider) followStorage(ctx context.Context, s sharedStorage) {
	for {
		select {
		case keys := <-s.Changes():
			p.stored(keys)
		case <-ctx.Done():
			return
		}
	}
}

// stored wakes the names that changed files concern. A certificate's files are in a directory named after the host, and a failure
// is in a file named after the host.
func (p *Provider) stored(keys []string) {
	changed := map[string]bool{}
	for _, key := range keys {
		text := path.Base(path.Dir(key))
		if text == failureDir {
			text = path.Base(key)
		}
		changed[key], changed[strings.Replace(text, "wildcard_", "*", 1)] = true, true
	}
	for text, n := range p.state.Load().names {
		if changed[text] || changed[covering(text)] || changed[rootFile] || changed[freedFile] && n.failure.Load() != nil {
			tick.Wake(n.changed)
		}
	}
}

func (p *Provider) wakeAll() {
	for _, n := range p.state.Load().names {
		tick.Wake(n.changed)
	}
}

// clean periodically removes expired certificates until ctx is done. They belong to hosts that no service uses any more.
func (p *Provider) clean(ctx context.Context) {
	for {
		err := certmagic.CleanStorage(ctx, p.storage, certmagic.CleanStorageOptions{
			Logger: p.logger, OCSPStaples: true, ExpiredCerts: true, ExpiredCertGracePeriod: expiredFor, Interval: cleanInterval,
		})
		if err = errors.Join(err, p.cleanFailures(ctx)); err != nil && ctx.Err() == nil {
			p.logger.Warn("expired certificates not removed", zap.Error(err))
		}
		tick.Sleep(ctx, cleanInterval)
		if ctx.Err() != nil {
			return
		}
	}
}
