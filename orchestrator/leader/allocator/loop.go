package allocator

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Config holds the dependencies of the loop.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	Log      *slog.Logger
	// HostRoutes returns the destinations of this machine's routes. Allocated subnets do
	// not overlap them. It may be nil.
	HostRoutes func() ([]netip.Prefix, error)
	// HostUses returns all ranges that this machine uses, also wide routes and those of other
	// tables. Allocated subnets keep away from them while there is room. It is optional.
	HostUses func() ([]netip.Prefix, error)
}

// Loop is the allocator. It runs on the leader.
type Loop struct {
	cfg    Config
	allocs *allocations
	// pending holds the objects to process, and blocked the reasons why objects could not
	// be served.
	pending map[store.Kind]map[string]bool
	blocked map[store.Kind]map[string]string
	// exhausted maps blocked tasks to the ID of the network that has no address for them.
	exhausted    map[string]string
	poolSettings poolSettings
	// lastVNI is the last VNI allocated in the current batch, or nil if there was none.
	lastVNI *uint32
}

type poolSettings struct {
	id    string
	pools []netip.Prefix
	size  uint32
}

// New returns an allocator.
func New(cfg Config) *Loop {
	cfg.Log = cfg.Log.With("loop", "allocator")
	return &Loop{cfg: cfg}
}

// Run allocates until ctx is done.
func (l *Loop) Run(ctx context.Context) error {
	return control.Run(ctx, l.cfg.Store, l.cfg.Log, l)
}

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	l.allocs = newAllocations(v.Cluster())
	l.poolSettings = poolSettingsOf(v.Cluster())
	l.pending = map[store.Kind]map[string]bool{store.KindNetwork: {}, store.KindService: {}, store.KindTask: {}}
	l.exhausted = map[string]string{}
	l.blocked = map[store.Kind]map[string]string{store.KindNetwork: {}, store.KindService: {}, store.KindTask: {}}
	for _, n := range v.Networks() {
		l.observeNetwork(n)
	}
	for _, s := range v.Services() {
		l.observeService(s)
	}
	for _, t := range v.Tasks() {
		l.observeTask(t)
	}
	l.allocs.resume(v)
}

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	for again := true; again; again = l.allocs.freed {
		for _, step := range []struct {
			kind store.Kind
			do   func(*store.Tx, string) error
		}{
			{store.KindNetwork, l.allocateNetwork},
			{store.KindService, l.allocateService},
			{store.KindTask, l.allocateTask},
		} {
			l.retry()
			ids := slices.Sorted(maps.Keys(l.pending[step.kind]))
			if err := l.batches(ctx, step.kind, ids, step.do); err != nil {
				return time.Time{}, err
			}
		}
	}
	return time.Time{}, nil
}

// retry marks blocked objects that may succeed now.
func (l *Loop) retry() {
	if !l.allocs.freed {
		return
	}
	l.allocs.freed = false
	room := map[string]uint64{}
	for kind, ids := range l.blocked {
		for id := range ids {
			if kind != store.KindTask || l.hasRoom(id, room) {
				l.pending[kind][id] = true
			}
		}
	}
}

// hasRoom reports whether the network that a task waits for has an address for it and for
// those before it. Thousands of tasks may wait for one address.
func (l *Loop) hasRoom(task string, room map[string]uint64) bool {
	network := l.exhausted[task]
	if network == "" {
		return true
	}
	left, known := room[network]
	if !known {
		left = l.allocs.freeAddrs(network)
	}
	room[network] = max(left, 1) - 1
	return left > 0
}

// batches allocates for objects of a kind in batches that fit into a log entry. Tasks on
// many networks and services with many ports need much space.
func (l *Loop) batches(ctx context.Context, kind store.Kind, ids []string, do func(*store.Tx, string) error) error {
	size := control.MaxBatch
	for len(ids) > 0 {
		part := ids[:min(size, len(ids))]
		err := l.batch(ctx, kind, part, do)
		switch {
		case errors.Is(err, store.ErrTooLarge) && len(part) > 1:
			size = len(part) / 2
			continue
		case errors.Is(err, store.ErrTooLarge):
			delete(l.pending[kind], part[0])
			l.block(kind, part[0], err, map[string]bool{})
		case err != nil:
			return err
		}
		ids = ids[len(part):]
	}
	return nil
}

// batch allocates for objects of a kind.
func (l *Loop) batch(ctx context.Context, kind store.Kind, ids []string, do func(*store.Tx, string) error) error {
	l.allocs.begin()
	failed := map[string]error{}
	err := store.Transact(ctx, l.cfg.Store, l.cfg.Proposer, func(tx *store.Tx) error {
		l.allocs.rollback() // reverts a rejected attempt
		clear(failed)
		l.lastVNI = nil
		for _, id := range ids {
			if err := do(tx, id); err != nil {
				failed[id] = err
			}
		}
		l.storeLastVNI(tx)
		return nil
	})
	if err != nil {
		l.allocs.rollback()
		return err
	}
	logged := map[string]bool{}
	for _, id := range ids {
		delete(l.pending[kind], id)
		if err := failed[id]; err != nil {
			l.block(kind, id, err, logged)
			continue
		}
		if l.blocked[kind][id] != "" {
			delete(l.blocked[kind], id)
			delete(l.exhausted, id)
			l.allocs.freed = true // others may be waiting for this object
		}
	}
	return nil
}

// block records why an object cannot be served. logged holds the reasons that were already
// logged.
func (l *Loop) block(kind store.Kind, id string, err error, logged map[string]bool) {
	reason := err.Error()
	if before := l.blocked[kind][id]; before != reason && !logged[reason] && !errors.As(err, new(waitingError)) {
		logged[reason] = true
		l.cfg.Log.Warn("allocation failed", "kind", kind, "id", id, "error", reason)
	}
	l.blocked[kind][id] = reason
	if kind != store.KindTask {
		return
	}
	var full fullError
	errors.As(err, &full)
	if was := l.exhausted[id]; was != "" && was != full.network {
		l.allocs.freed = true // others may be waiting for the address that it did not take
	}
	if l.exhausted[id] = full.network; full.network == "" {
		delete(l.exhausted, id)
	}
}
