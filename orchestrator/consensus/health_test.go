package consensus

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// testDisk delays and fails the writes of a manager.
type testDisk struct {
	delay atomic.Int64 // a time.Duration
	hung  atomic.Bool
	// failAt is the number of writes after which all fail, plus one. It is zero if none fail.
	failAt atomic.Int64
}

// attach restarts a manager with the disk.
func (d *testDisk) attach(c *cluster, p *peer) *testDisk {
	p.down()
	p.sim.BeforeWrite = func() error {
		for time.Sleep(time.Duration(d.delay.Load())); d.hung.Load(); {
			time.Sleep(100 * time.Millisecond)
		}
		if d.failAt.Load() == 1 {
			return syscall.ENOSPC
		}
		if d.failAt.Load() > 1 {
			d.failAt.Add(-1)
		}
		return nil
	}
	c.start(p)
	c.t.Cleanup(func() { d.hung.Store(false) })
	return d
}

// withDisks gives all managers a testDisk, and returns the leader.
func (c *cluster) withDisks() (lead *peer, disks map[*peer]*testDisk) {
	disks = map[*peer]*testDisk{}
	for _, p := range c.peers {
		disks[p] = new(testDisk).attach(c, p)
	}
	for _, p := range c.peers {
		noError(c.t, p.Barrier(ctx(c.t)))
	}
	return c.leader(c.peers...), disks
}

func TestLeaderWithHungDiskStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead, disks := c.withDisks()
		other := c.others(lead)[0]
		disks[lead].hung.Store(true)
		_, err := other.Propose(t.Context(), createConfig("meanwhile"))
		noError(t, err)
		if id, _ := lead.Leader(); id != "" || lead.IsLeader() || !errors.Is(lead.Trouble(), ErrStalled) {
			t.Errorf("the manager has the leader %q and the trouble %v", id, lead.Trouble())
		}
		if err := lead.Barrier(t.Context()); err == nil || !strings.Contains(err.Error(), lead.dir) {
			t.Errorf("a read fails with %v, want the disk", err)
		}
		rest, err := other.Without(ctx(t), other.id)
		if err != nil || rest.Quorum() || !slices.Equal(rest.Silent, []string{lead.id}) {
			t.Errorf("without a healthy manager, the rest is %+v (%v), want no quorum", rest, err)
		}
		disks[lead].hung.Store(false)
		eventually.True(t, "it follows", func() bool { return lead.Barrier(ctx(t)) == nil && count(lead.store) == 1 })
	})
}

func TestSingleManagerWaitsForHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, disks := newCluster(t, 1).withDisks()
		disks[p].hung.Store(true)
		_, err := p.Propose(t.Context(), createConfig("waits"))
		if err == nil || !strings.Contains(err.Error(), p.dir) || !strings.Contains(err.Error(), OutcomeUnknown) {
			t.Errorf("a write fails with %v, want the disk and an unknown outcome", err)
		}
		noError(t, p.Barrier(t.Context()))
		disks[p].hung.Store(false)
		write(t, p, "after", 1)
		if !has(p.store, "waits") || p.Trouble() != nil {
			t.Errorf("the write that has waited is lost, or the trouble %v stays", p.Trouble())
		}
	})
}

func TestSlowLeaderHandsOverOnlyToFasterOnes(t *testing.T) {
	for name, allSlow := range map[string]bool{"the leader": false, "all": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lead, disks := newCluster(t, 3).withDisks()
				for p, d := range disks {
					if p == lead || allSlow {
						d.delay.Store(int64(time.Second))
					}
				}
				write(t, lead, "slow", 10)
				if lead.IsLeader() != allSlow {
					t.Errorf("the slow leader still leads: %t", lead.IsLeader())
				}
			})
		})
	}
}

func TestSlowDisksElectALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead, disks := c.withDisks()
		for _, d := range disks {
			d.delay.Store(int64(500 * time.Millisecond))
		}
		lead.down()
		long, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		_, err := c.others(lead)[0].Propose(long, createConfig("after"))
		noError(t, err)
	})
}

// Raft keeps a configuration that it has failed to store.
func TestConfigurationWaitsForFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead, disks := c.withDisks()
		disks[lead].failAt.Store(1)
		if err := lead.removeServer(c.others(lead)[0].id); err == nil {
			t.Fatal("a member was removed without a write")
		}
		write(t, c.others(lead)[0], "meanwhile", 1)
		disks[lead].failAt.Store(0)
		eventually.True(t, "it has the members of the others", func() bool { return has(lead.store, "meanwhile0") && len(lead.Members()) == 3 })
	})
}

// Raft deletes conflicting entries before it stores their replacements, and still counts them if that fails.
func TestFullDiskWhileEntriesAreReplaced(t *testing.T) {
	for writes := range int64(4) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			old, disks := c.withDisks()
			for _, p := range c.others(old) {
				c.network.Part(old.id, p.id)
			}
			old.AsLeader().Propose(ctx(t), createConfig("lost"))
			time.Sleep(time.Minute)
			write(t, c.leader(c.others(old)...), "missed", 1)
			disks[old].failAt.Store(1 + writes)
			c.network.JoinAll()
			time.Sleep(20 * time.Second)
			disks[old].failAt.Store(0)
			eventually.True(t, "it has caught up", func() bool { return has(old.store, "missed0") })
		})
	}
}
