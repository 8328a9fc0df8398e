package certificates

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"
)

// All nodes learn of a new host at the same time. If each tried to order its certificate, they would queue on the same lock.
// Instead, the node that holds orderLock orders and renews all certificates, and the others load them from the storage.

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
	orderLock = "order certificates"
	// failureDir has a file for each name whose last order failed.
	failureDir = "failures"
	// Every cleanInterval, certificates that expired more than expiredFor ago are removed.
	cleanInterval, expiredFor = 24 * time.Hour, 14 * 24 * time.Hour
)

// share starts goroutines that compete for the order lock and follow changes to the storage, until ctx is done.
func (p *Provider) share(ctx context.Context, s sharedStorage) {
	p.orderLock.Store(new(make(chan struct{})))
	go s.Lead(ctx, orderLock, func(ctx context.Context) {
		p.logger.Info("this node orders the certificates")
		close(*p.orderLock.Load())
		p.clean(ctx)
		p.orderLock.Store(new(make(chan struct{})))
	})
	go func() {
		for {
			select {
			case keys := <-s.Changes():
				p.stored(ctx, keys)
			case <-ctx.Done():
				return
			}
		}
	}()
}

// holdsOrderLock reports whether this node orders the certificates.
func (p *Provider) holdsOrderLock() bool {
	turn := p.orderLock.Load()
	if turn == nil {
		return true // no other node uses the storage
	}
	select {
	case <-*turn:
		return true
	default:
		return false
	}
}

// awaitTurn waits until this node may order a certificate (true), or until another node may have stored it (false).
func (p *Provider) awaitTurn(ctx context.Context, n *name) (order bool) {
	if p.holdsOrderLock() {
		return true
	}
	if f := p.loadFailure(ctx, n.text); f != nil {
		n.failure.Store(f)
	}
	select {
	case <-*p.orderLock.Load():
		return true
	case <-n.stored:
	case <-time.After(pollInterval):
	case <-ctx.Done():
	}
	return false
}

// stored handles keys that any node has changed. It reloads renewed certificates and wakes goroutines that wait for a first one.
// A certificate's files are in a directory named after the host, and a failure is in a file named after the host.
func (p *Provider) stored(ctx context.Context, keys []string) {
	names, changed := p.state.Load().names, map[*name]bool{}
	for _, key := range keys {
		text := path.Base(path.Dir(key))
		if text == failureDir {
			text = path.Base(key)
		}
		if n := names[strings.Replace(text, "wildcard_", "*", 1)]; n != nil {
			changed[n] = true
		}
	}
	for n := range changed {
		if n.ready.Load() {
			if err := p.load(ctx, n); err != nil { // its other files may not have arrived yet
				p.logger.Debug("renewed certificate not loaded", zap.String("name", n.text), zap.Error(err))
			}
			continue
		}
		select {
		case n.stored <- struct{}{}:
		default:
		}
	}
}

func failureKey(text string) string {
	return path.Join(failureDir, certmagic.StorageKeys.Safe(text))
}

// loadFailure returns why the last order for a name failed, or nil.
func (p *Provider) loadFailure(ctx context.Context, text string) *failure {
	data, err := p.storage.Load(ctx, failureKey(text))
	var f failure
	if err != nil || json.Unmarshal(data, &f) != nil {
		return nil
	}
	return &f
}

func (p *Provider) storeFailure(ctx context.Context, text string, f *failure) error {
	data, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return p.storage.Store(ctx, failureKey(text), data)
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
		wait(ctx, nil, cleanInterval)
		if ctx.Err() != nil {
			return
		}
	}
}

// cleanFailures removes failure records older than expiredFor. They belong to names that no service uses any more.
func (p *Provider) cleanFailures(ctx context.Context) error {
	keys, err := p.storage.List(ctx, failureDir, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, key := range keys {
		info, statErr := p.storage.Stat(ctx, key)
		if err = errors.Join(err, statErr); statErr == nil && time.Since(info.Modified) > expiredFor {
			err = errors.Join(err, p.storage.Delete(ctx, key))
		}
	}
	return err
}
