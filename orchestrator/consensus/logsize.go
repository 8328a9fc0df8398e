package consensus

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/internal/tick"
)

// Raft limits its log by the number of entries. Some entries, such as those of configs, may have
// up to store.MaxBatch bytes, so the log is limited by size, too.
const (
	// largeEntry is the size in bytes from which entries are not cached. So the cache takes at
	// most 32 MiB.
	largeEntry = 64 << 10
	// snapshotBytes is the size of entries after which a snapshot is taken.
	snapshotBytes = 256 << 20
	// keepLargeLogs is the number of entries that remain in the log after that snapshot. Managers
	// that are further behind receive the snapshot.
	keepLargeLogs = 64
)

func sizeOf(l *raft.Log) int { return len(l.Data) + len(l.Extensions) }

// countBytes counts stored entries, and requests a snapshot when they are large.
func (d *disk) countBytes(logs []*raft.Log) {
	for _, l := range logs {
		d.bytesSinceSnapshot += sizeOf(l)
	}
	if d.bytesSinceSnapshot >= d.snapshotBytes {
		d.bytesSinceSnapshot = 0
		tick.Wake(d.snapshotNeeded)
	}
}

// compact takes a snapshot each time the log has grown by snapshotBytes.
func (n *Node) compact() {
	for {
		select {
		case <-n.stop:
			return
		case <-n.disk.snapshotNeeded:
		}
		var usual uint64
		n.reconfigure(func(c *raft.ReloadableConfig) { usual, c.TrailingLogs = c.TrailingLogs, keepLargeLogs })
		if err := n.Snapshot(); err != nil {
			n.cfg.Logger.Info("cannot compact the raft log, will retry after the next snapshot", "error", err)
		}
		n.reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = usual })
	}
}

// logCache caches the newest entries in memory, except large ones. It implements raft.LogStore.
type logCache struct {
	raft.LogStore
	mu    sync.RWMutex
	cache [cachedLogs]*raft.Log
}

// GetLog implements raft.LogStore.
func (c *logCache) GetLog(index uint64, l *raft.Log) error {
	c.mu.RLock()
	known := c.cache[index%cachedLogs]
	c.mu.RUnlock()
	if known != nil && known.Index == index {
		*l = *known
		return nil
	}
	return c.LogStore.GetLog(index, l)
}

// StoreLog implements raft.LogStore.
func (c *logCache) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		kept := l
		if sizeOf(l) >= largeEntry {
			kept = nil
		}
		c.cache[l.Index%cachedLogs] = kept
	}
	return nil
}

// DeleteRange implements raft.LogStore.
func (c *logCache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	clear(c.cache[:])
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}
