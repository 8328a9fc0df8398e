package certificates

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"
)

// failureDir has a file for each name whose last order failed.
const failureDir = "failures"

// retryPauses returns the backoff schedule for failed orders. The last delay repeats. Let's Encrypt allows five failures per name
// per hour.
func retryPauses() []time.Duration {
	return []time.Duration{time.Minute, 5 * time.Minute, 15 * time.Minute, 40 * time.Minute, time.Hour}
}

// failure records why the last order for a name failed. It is kept in the shared storage, so that users can see it on every node
// and a node that takes over continues the backoff.
type failure struct {
	Text  string
	Count int // failed orders since the last certificate; zero if none was attempted
	At    time.Time
	// Conditions are those of the order. The backoff ends when they change.
	Conditions string
}

// conditions returns a text that changes with the settings for a name, and whenever a node's ports become free.
func (p *Provider) conditions(ctx context.Context, n *name) string {
	freed, _ := p.storage.Load(ctx, freedFile) // usually there is none
	return n.issuance.settings + string(freed)
}

// next returns when the next order may begin.
func (p *Provider) next(f *failure) time.Time {
	return f.At.Add(p.pauses[min(max(f.Count, 1), len(p.pauses))-1])
}

func (p *Provider) explain(n *name, f *failure) string {
	if f.Count == 0 || time.Now().Before(lastPart(n.cert.Load(), 3)) { // the order was ahead of the schedule
		return f.Text
	}
	return fmt.Sprintf("%s; next attempt at %s", f.Text, p.next(f).UTC().Format("15:04 UTC"))
}

var errUnrecorded = errors.New("the failure was not recorded")

// report publishes the result of an order to all nodes, and returns it.
func (p *Provider) report(ctx context.Context, n *name, conditions string, result error) error {
	if result == nil || errors.Is(result, errReplaced) {
		n.failure.Store(nil)
		outdated := []string{failureKey(n.text)}
		if result == nil { // otherwise the replacement may be the imported certificate
			outdated = append(outdated, importKey(n.text))
		}
		if err := p.remove(ctx, outdated...); err != nil {
			p.logger.Warn("outdated files not removed", zap.String("name", n.text), zap.Error(err))
		}
		return nil
	}
	f := &failure{Text: result.Error(), Count: 1, At: time.Now(), Conditions: conditions}
	if before := p.loadFailure(ctx, n.text); before != nil {
		f.Count += before.Count
	}
	n.failure.Store(f)
	if err := p.storeFailure(ctx, n.text, f); err != nil {
		return fmt.Errorf("%w (%w: %w)", result, errUnrecorded, err)
	}
	return result
}

// remove deletes those of the files that exist.
func (p *Provider) remove(ctx context.Context, keys ...string) (err error) {
	for _, key := range keys {
		if p.storage.Exists(ctx, key) {
			err = errors.Join(err, p.storage.Delete(ctx, key))
		}
	}
	return err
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
