package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

func discard() *slog.Logger { return slog.New(slog.DiscardHandler) }

// smallDisk mounts a file system of a few megabytes.
func smallDisk(t *testing.T) string {
	t.Helper()
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("meshd-test", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { noError(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// fillDisk fills the disk. The returned function frees the space again.
func fillDisk(t *testing.T, dir string) (free func()) {
	t.Helper()
	path := filepath.Join(dir, "ballast")
	f, err := os.Create(path)
	noError(t, err)
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	return func() { noError(t, os.Remove(path)) }
}

// largeConfig returns a change that does not fit into free pages of the log.
func largeConfig(name string) store.Batch {
	b := createConfig(name)
	b.Changes[0].Object.(*store.Config).Spec = swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: make([]byte, 100<<10)}
	return b
}

// isDiskFull reports whether the error names the full disk.
func isDiskFull(err error, p *peer) bool {
	return err != nil && strings.Contains(err.Error(), "cannot write to "+p.dir) && strings.Contains(err.Error(), "no space left on device")
}

// A leader with a full disk steps down, and the others continue. When there is space again, it
// continues without loss of acknowledged writes.
func TestLeaderWithFullDiskStepsDown(t *testing.T) {
	synctest.Test(t, testLeaderWithFullDiskStepsDown)
}

func testLeaderWithFullDiskStepsDown(t *testing.T) {
	c := newCluster(t, 0)
	for range 3 {
		c.add(smallDisk(t))
	}
	lead := c.leader(c.peers...)
	other := c.others(lead)[0]
	free := fillDisk(t, filepath.Dir(lead.dir))
	for i := range 5 {
		long, cancel := context.WithTimeout(t.Context(), time.Minute)
		_, err := other.Propose(long, largeConfig(fmt.Sprintf("full-%d", i)))
		noError(t, err)
		cancel()
	}
	eventually.True(t, "another leads", func() bool {
		id, _ := other.Leader()
		return id != "" && id != lead.id
	})
	// Small writes may still succeed.
	eventually.True(t, "the manager reports the full disk", func() bool { return isDiskFull(lead.Trouble(), lead) })
	free()
	eventually.True(t, "it has the writes of the other managers", func() bool { return has(lead.store, "full-4") && lead.Trouble() == nil })
	for _, p := range c.peers {
		p.down()
	}
	for _, p := range c.peers {
		c.start(p)
	}
	for _, p := range c.peers {
		eventually.True(t, p.id+" has restarted", func() bool { return p.Barrier(ctx(t)) == nil })
		if n := count(p.store); n != 5 {
			t.Errorf("%s has %d configs, want 5", p.id, n)
		}
	}
}

// A single manager reports the reason, and continues when there is space again.
func TestSingleManagerReportsFullDisk(t *testing.T) {
	synctest.Test(t, testSingleManagerReportsFullDisk)
}

func testSingleManagerReportsFullDisk(t *testing.T) {
	p := newCluster(t, 0).add(smallDisk(t))
	_, err := p.Propose(ctx(t), createConfig("before"))
	noError(t, err)
	free := fillDisk(t, filepath.Dir(p.dir))
	eventually.True(t, "a write fails with the reason", func() bool {
		short, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := p.Propose(short, largeConfig(store.NewID()))
		return isDiskFull(err, p)
	})
	free()
	long, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = p.Propose(long, createConfig("after"))
	noError(t, err)
	if !has(p.store, "before") || !has(p.store, "after") {
		t.Error("an acknowledged write is lost")
	}

	// It also stops cleanly while it waits for space, and starts with a full disk.
	fillDisk(t, filepath.Dir(p.dir))
	eventually.True(t, "all writes fail", func() bool {
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := p.Propose(short, largeConfig(store.NewID()))
		return err != nil && p.Trouble() != nil
	})
	p.down()
}

func TestReserveOutlastsAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 0)
		p := c.add(smallDisk(t))
		p.down()
		p.reserve = 3 << 20
		c.start(p)
		eventually.True(t, "it has restarted", func() bool { return p.Barrier(ctx(t)) == nil })
		fillDisk(t, filepath.Dir(p.dir))
		for range 3 {
			_, err := p.Propose(ctx(t), largeConfig(store.NewID()))
			noError(t, err)
		}
	})
}

// failingLogs fails every third write, before or after the data is stored.
type failingLogs struct {
	raft.LogStore
	writes atomic.Int64
}

// StoreLogs implements raft.LogStore.
func (b *failingLogs) StoreLogs(logs []*raft.Log) error {
	const each = 3
	n := b.writes.Add(1)
	if n%each != 0 {
		return b.LogStore.StoreLogs(logs)
	}
	if n%(2*each) == 0 { // the data is stored, but the caller gets an error
		return errors.Join(syscall.EIO, b.LogStore.StoreLogs(logs))
	}
	return syscall.EIO
}

// StoreLog implements raft.LogStore.
func (b *failingLogs) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

// With disks that fail repeatedly, writes take longer, but each acknowledged write is applied
// exactly once on all managers.
func TestFailingDisks(t *testing.T) {
	synctest.Test(t, testFailingDisks)
}

func testFailingDisks(t *testing.T) {
	c := newCluster(t, 0)
	for i := range 3 {
		p := c.prepare(fmt.Sprintf("node%d", i+1), t.TempDir())
		if i < 2 {
			p.faults = func(l raft.LogStore) raft.LogStore { return &failingLogs{LogStore: l} }
		}
		c.start(p)
		c.peers = append(c.peers, p)
	}
	noError(t, c.peers[2].Bootstrap())
	for _, p := range c.peers[:2] {
		c.addVoter(c.peers[2], p)
	}
	const writes = 20
	for i := range writes {
		long, cancel := context.WithTimeout(t.Context(), time.Minute)
		_, err := c.peers[i%3].Propose(long, createConfig(fmt.Sprintf("w-%d", i)))
		noError(t, err)
		cancel()
	}
	for _, p := range c.peers {
		eventually.True(t, p.id+" has all writes once", func() bool { return p.Barrier(ctx(t)) == nil && count(p.store) == writes })
	}
}
