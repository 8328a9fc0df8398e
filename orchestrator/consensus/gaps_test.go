package consensus

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/test/support/eventually"
)

func write(t *testing.T, p *peer, prefix string, count int) {
	t.Helper()
	for i := range count {
		_, err := p.Propose(ctx(t), createConfig(fmt.Sprint(prefix, i)))
		noError(t, err)
	}
}

// compactAll takes a snapshot that replaces the whole log.
func compactAll(t *testing.T, p *peer) {
	t.Helper()
	p.reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = 0 })
	noError(t, p.Snapshot())
}

// editLog changes the log of a stopped manager. It passes the index of the newest snapshot.
func editLog(t *testing.T, dir string, edit func(d *disk, snapshot uint64) error) {
	t.Helper()
	d, err := openDisk(Config{Dir: dir, Logger: discard()}, newRaftLogger(discard()), nil)
	noError(t, err)
	defer d.Close()
	list, err := d.snapshots.List()
	noError(t, err)
	noError(t, edit(d, list[0].Index))
}

// Versions up to 0.7 have left gaps. The log of writtenDir has two snapshots, and entries after them.
func TestLogsWithGaps(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		first, last int64 // of the gap, relative to the newest snapshot
		configs     int   // that remain, or zero for damage
	}{
		"before the snapshot":   {-5, -3, 20},
		"up to the snapshot":    {-5, 0, 20},
		"from before to no end": {-5, math.MaxInt32, 13},
		"beyond the snapshot":   {-5, 1, 0},
		"after the snapshot":    {2, 3, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTCPCluster(t, 0)
			p := c.prepare("node1", t.TempDir())
			p.dir = writtenDir(t)
			editLog(t, p.dir, func(d *disk, snapshot uint64) error {
				return d.logs.DeleteRange(uint64(int64(snapshot)+tc.first), uint64(int64(snapshot)+tc.last))
			})
			if tc.configs == 0 {
				if err := openAll(p.dir); err == nil || !strings.Contains(err.Error(), "is damaged") {
					t.Fatalf("got %v, want damage", err)
				}
				return
			}
			c.peers = append(c.peers, p)
			for _, recover := range []bool{false, true} {
				if recover {
					noError(t, ForceNewCluster(Config{Dir: p.dir, NodeID: p.id, Addr: p.addr}))
				}
				c.start(p)
				eventually.True(t, "it leads", func() bool { return p.Barrier(ctx(t)) == nil })
				noError(t, p.Reencrypt(ctx(t)))
				if got := count(p.store); got != tc.configs {
					t.Errorf("it has %d configs, want %d", got, tc.configs)
				}
				p.down()
			}
		})
	}
}

// A deposed leader has entries that were never committed. They end before the snapshot that it gets, at it, or after it.
func TestSnapshotReplacesConflictingEntries(t *testing.T) {
	const missed = 5
	for lost := missed; lost <= missed+4; lost++ {
		t.Run(fmt.Sprint(lost, " lost"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				old := c.leader(c.peers...)
				write(t, old, "before", 1)
				for _, p := range c.others(old) {
					c.network.Part(old.id, p.id)
				}
				var proposals sync.WaitGroup
				for i := range lost {
					proposals.Go(func() { old.AsLeader().Propose(ctx(t), createConfig(fmt.Sprint("lost", i))) })
				}
				proposals.Wait()
				time.Sleep(time.Minute) // the requests in transit are lost
				lead := c.leader(c.others(old)...)
				write(t, lead, "missed", missed)
				compactAll(t, lead)
				c.network.JoinAll()
				eventually.True(t, "it has the snapshot", func() bool { return has(old.store, "missed0") })
				write(t, lead, "after", 1)
				eventually.True(t, "it follows again", func() bool { return has(old.store, "after0") })

				old.down()
				c.start(old)
				eventually.True(t, "it has restarted", func() bool { return old.Barrier(ctx(t)) == nil })
				if got, want := count(old.store), missed+2; got != want {
					t.Errorf("it has %d configs, want %d", got, want)
				}
			})
		})
	}
}

// The answer to a snapshot comes after the leader's timeout, so the leader sends it again.
func TestSlowFollowerGetsPastASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.leader(c.peers...)
		slow := c.others(lead)[0]
		slow.down()
		write(t, lead, "missed", 3)
		compactAll(t, lead)
		write(t, lead, "after", 1)
		new(testDisk).attach(c, slow).delay.Store(int64(transportTimeout + time.Second))
		eventually.Within(2*time.Minute).True(t, "it has caught up", func() bool { return has(slow.store, "after0") })
	})
}
