package volumes

import (
	"context"
	"reflect"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// A manager writes new stamps at once, up to stampBurst times. Beyond that, it collects those of each stampPause for one write.
const stampBurst, stampPause = 50, 2 * time.Second

// stampWriter writes the stamps of many nodes together. Each node with a volume in use reports two a minute.
type stampWriter struct {
	store    *store.Store
	proposer store.Proposer
	limit    *rate.Limiter

	mu   sync.Mutex
	next *stampBatch
}

type stampBatch struct {
	reports map[string]protocol.VolumeReport // by node
	written chan struct{}
}

func newStampWriter(s *store.Store, p store.Proposer) *stampWriter {
	return &stampWriter{store: s, proposer: p, limit: rate.NewLimiter(rate.Every(stampPause), stampBurst)}
}

// write applies a report if it has only new stamps. The caller applies it again, and so does whatever is left or has failed.
func (w *stampWriter) write(ctx context.Context, node string, report protocol.VolumeReport) {
	var routine bool
	w.store.View(func(v *store.View) { routine = onlyStamps(v, node, report) })
	if !routine {
		return
	}
	batch, first := w.join(node, report)
	if !first {
		select {
		case <-batch.written:
		case <-ctx.Done():
			w.leave(batch, node) // its next report could overtake this one
		}
		return
	}
	defer close(batch.written)
	err := w.limit.Wait(ctx)
	w.mu.Lock()
	w.next = nil
	w.mu.Unlock()
	if err == nil {
		_ = store.Transact(ctx, w.store, w.proposer, batch.apply)
	}
}

func (w *stampWriter) join(node string, report protocol.VolumeReport) (_ *stampBatch, first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	first = w.next == nil
	if first {
		w.next = &stampBatch{reports: map[string]protocol.VolumeReport{}, written: make(chan struct{})}
	}
	w.next.reports[node] = report
	return w.next, first
}

func (w *stampWriter) leave(batch *stampBatch, node string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == batch {
		delete(batch.reports, node)
	}
}

func (b *stampBatch) apply(tx *store.Tx) error {
	for node, report := range b.reports {
		if onlyStamps(tx.View, node, report) {
			applyReport(tx, node, report)
		}
	}
	return nil
}

// onlyStamps reports whether a report advances stamps, and changes nothing else.
func onlyStamps(v *store.View, node string, report protocol.VolumeReport) (advances bool) {
	copies, found := v.VolumesOnNode(node), byName(report)
	if len(copies) != len(found) || len(report.Removed) > 0 {
		return false
	}
	for _, c := range copies {
		next := reconcile(v, *c, found[c.Name], report)
		if found[c.Name] == nil || next == nil || next.Written.Before(c.Written) || OpOn(v, c.Name, node) != nil {
			return false
		}
		advances = advances || next.Written.After(c.Written)
		next.Written, next.WrittenBefore = c.Written, c.WrittenBefore
		if !reflect.DeepEqual(c, next) {
			return false
		}
	}
	return advances
}
