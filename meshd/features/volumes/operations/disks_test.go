package operations

import (
	"context"
	"slices"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/store"
)

// imported is the content of an imported volume.
const imported = 1_000_000

// disks has a number as the content of each volume. Unlike real nodes, it obeys every order, so that a wrong one loses data.
type disks struct {
	mu sync.Mutex
	// data is by store.VolumeKey, and staging by operation.
	data, staging map[string]int
	// off has the nodes that do not respond, and fail the error of each kind of order.
	off  map[string]bool
	fail map[string]error
	// acknowledged is the last write, and writer its node.
	acknowledged int
	writer       string
	rates        []int64
}

func newDisks() *disks {
	return &disks{data: map[string]int{}, staging: map[string]int{}, off: map[string]bool{}, fail: map[string]error{}}
}

func (d *disks) change(fn func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fn()
}

// order takes one beat to reach the nodes, and one to return. Either way may fail.
func (d *disks) order(ctx context.Context, kind string, effect func(), nodes ...string) (err error) {
	for _, fn := range []func(){effect, func() {}} {
		if !tick.Sleep(ctx, beat) {
			return ctx.Err()
		}
		d.change(func() {
			if err = d.fail[kind]; slices.ContainsFunc(nodes, func(n string) bool { return d.off[n] }) {
				err = errdefs.ErrUnavailable
			} else if err == nil {
				fn()
			}
		})
		if err == context.DeadlineExceeded { // the order hangs
			<-ctx.Done()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *disks) upload(ctx context.Context, r *Run) error {
	return d.order(ctx, "upload", func() { d.staging[r.first.ID] = imported }, r.first.To)
}

func (d *disks) Copy(ctx context.Context, op *store.VolumeOp, p disk.Pass, _ func(disk.Progress)) (disk.Copied, error) {
	return disk.Copied{Bytes: 1}, d.order(ctx, "copy while "+string(op.Phase), func() {
		d.staging[op.ID], d.rates = d.data[op.From+"/data"], append(d.rates, p.Rate)
	}, op.From, op.To)
}

func (d *disks) Install(
	ctx context.Context, op *store.VolumeOp, _ map[string]storage.VolumeSpec, _ func(disk.Progress),
) ([]store.KeptVolume, error) {
	return d.keeping(ctx, "install", op, op.To, func() {
		if content, found := d.staging[op.ID]; found {
			d.rename(op, op.To)
			d.data[op.To+"/data"] = content
			delete(d.staging, op.ID)
		}
	})
}

func (d *disks) SetAside(ctx context.Context, op *store.VolumeOp, node string) (disk.Aside, error) {
	kept, err := d.keeping(ctx, "set aside", op, node, func() { d.rename(op, node) })
	return disk.Aside{Kept: kept}, err
}

func (d *disks) Discard(ctx context.Context, op *store.VolumeOp, node string) ([]store.KeptVolume, error) {
	return d.keeping(ctx, "discard", op, node, func() {
		if node == op.To {
			delete(d.staging, op.ID)
		}
	})
}

func (d *disks) Remove(ctx context.Context, k store.KeptVolume) error {
	return d.order(ctx, "remove", func() { delete(d.data, store.VolumeKey(k.Name, k.NodeID)) }, k.NodeID)
}

func (d *disks) rename(op *store.VolumeOp, node string) {
	if content, found := d.data[node+"/data"]; found {
		d.data[node+"/old-"+op.ID] = content
		delete(d.data, node+"/data")
	}
}

func (d *disks) keeping(ctx context.Context, kind string, op *store.VolumeOp, node string, effect func()) (kept []store.KeptVolume, err error) {
	if err = d.order(ctx, kind, effect, node); err == nil && d.has(node+"/old-"+op.ID) {
		kept = []store.KeptVolume{{Name: "old-" + op.ID, NodeID: node}}
	}
	return kept, err
}

func (d *disks) has(key string) (found bool) {
	d.change(func() { _, found = d.data[key] })
	return found
}
