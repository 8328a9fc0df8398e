package consensus

import (
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestLargeEntriesAreCompacted(t *testing.T) {
	synctest.Test(t, testLargeEntriesAreCompacted)
}

func testLargeEntriesAreCompacted(t *testing.T) {
	c := newCluster(t, 0)
	p := c.prepare("node1", t.TempDir())
	p.snapshotBytes = 2 << 20
	c.start(p)
	c.peers = append(c.peers, p)
	noError(t, p.Bootstrap())
	const configs = keepLargeLogs + 40
	for i := range configs {
		b := createConfig(fmt.Sprint("c-", i))
		b.Changes[0].Object.(*store.Config).Spec.Data = make([]byte, largeEntry)
		_, err := p.Propose(ctx(t), b)
		noError(t, err)
	}
	eventually.True(t, "a short log", func() bool {
		first, err := p.disk.file.FirstIndex()
		noError(t, err)
		return first > 1
	})
	eventually.True(t, "the normal length after the snapshot", func() bool { return p.raft.ReloadableConfig().TrailingLogs == keepLogs })
	cache := p.disk.logs.(*logCache)
	for _, l := range cache.cache {
		if l != nil && sizeOf(l) >= largeEntry {
			t.Errorf("entry %d with %d bytes is cached", l.Index, sizeOf(l))
		}
	}
	last, err := p.disk.logs.LastIndex()
	noError(t, err)
	var l raft.Log
	noError(t, cache.GetLog(last, &l)) // not cached
	if l.Index != last {
		t.Errorf("entry %d is %d", last, l.Index)
	}
	p.down()
	c.start(p)
	noError(t, p.Barrier(ctx(t)))
	if n := count(p.store); n != configs {
		t.Errorf("%d of %d configs are left", n, configs)
	}
}

// Large entries can be sent over a slow connection as long as it makes progress.
func TestPeerDeadlineIsExtended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		d := &peerConn{Conn: here, layer: &streamLayer{}}
		defer d.Close()
		noError(t, d.SetDeadline(time.Now().Add(transportTimeout)))
		const pieces = 10
		go func() {
			for range pieces {
				time.Sleep(transportTimeout / 2)
				_, _ = io.ReadFull(there, make([]byte, writeChunk))
			}
		}()
		n, err := d.Write(make([]byte, pieces*writeChunk+1))
		if n != pieces*writeChunk || !os.IsTimeout(err) {
			t.Errorf("%d of %d bytes written, then: %v", n, pieces*writeChunk+1, err)
		}
		if _, err := d.Read(make([]byte, 1)); !os.IsTimeout(err) {
			t.Errorf("missing answer: %v", err)
		}
	})
}
