package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestFollowerReadsItsOwnWrites(t *testing.T) {
	synctest.Test(t, testFollowerReadsItsOwnWrites)
}

func testFollowerReadsItsOwnWrites(t *testing.T) {
	c := newCluster(t, 3)
	lead := c.leader(c.peers...)
	for i, p := range c.peers {
		name := fmt.Sprintf("from-%d", i)
		index, err := p.Propose(ctx(t), createConfig(name))
		noError(t, err)
		if index == 0 || !has(p.store, name) {
			t.Errorf("%s proposed %s at %d, but its own store has not applied it", p.id, name, index)
		}
	}
	for _, p := range c.peers {
		noError(t, p.Barrier(ctx(t)))
		if n := count(p.store); n != 3 {
			t.Errorf("%s has %d configs after the barrier, want 3", p.id, n)
		}
	}
	follower := c.others(lead)[0]
	_, err := follower.Propose(ctx(t), createConfig("from-0"))
	if !errors.Is(err, store.ErrNameConflict) {
		t.Errorf("error through a follower: %v, want ErrNameConflict", err)
	}
	gone := &store.Config{}
	gone.ID = "nowhere"
	b := store.Batch{Changes: []store.Change{{Action: store.Update, Kind: gone.Kind(), Key: gone.Key(), Object: gone, Base: 7}}}
	if _, err := follower.Propose(ctx(t), b); !errors.Is(err, store.ErrSequence) {
		t.Errorf("update of a missing object through a follower: %v, want ErrSequence", err)
	}
}

func TestLeaderDiesUnderLoad(t *testing.T) {
	synctest.Test(t, testLeaderDiesUnderLoad)
}

func testLeaderDiesUnderLoad(t *testing.T) {
	c := newCluster(t, 3)
	lead := c.leader(c.peers...)
	rest := c.others(lead)
	// Clients of the other managers keep writing. All acknowledged writes must survive.
	var mu sync.Mutex
	var acked []string
	stop := make(chan struct{})
	var writers sync.WaitGroup
	for w, p := range rest {
		writers.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				name := fmt.Sprintf("w%d-%d", w, i)
				if _, err := p.Propose(t.Context(), createConfig(name)); err != nil {
					t.Errorf("proposal %s: %v", name, err)
					continue
				}
				mu.Lock()
				acked = append(acked, name)
				mu.Unlock()
			}
		})
	}
	enough := func(n int) func() bool {
		return func() bool { mu.Lock(); defer mu.Unlock(); return len(acked) >= n }
	}
	eventually.True(t, "some writes", enough(20))
	lead.down()
	died := time.Now()
	next := c.leader(rest...)
	t.Logf("new leader %s after %v", next.id, time.Since(died))
	mu.Lock()
	now := len(acked)
	mu.Unlock()
	eventually.True(t, "writes under the new leader", enough(now+20))
	close(stop)
	writers.Wait()

	c.start(lead)
	for _, p := range c.peers {
		noError(t, p.Barrier(ctx(t)))
		for _, name := range acked {
			if !has(p.store, name) {
				t.Errorf("%s does not have the acknowledged write %s", p.id, name)
			}
		}
		if n := count(p.store); n != len(acked) {
			t.Errorf("%s has %d configs, %d were acknowledged: one was applied twice or without a request", p.id, n, len(acked))
		}
	}
}

// The next write after the leader has stopped does not wait for an election, which would start
// after a heartbeat timeout.
func TestStopTransfersLeadership(t *testing.T) {
	synctest.Test(t, testStopTransfersLeadership)
}

func testStopTransfersLeadership(t *testing.T) {
	c := newCluster(t, 3)
	lead := c.leader(c.peers...)
	begun := time.Now()
	lead.stop()
	_, err := c.others(lead)[0].Propose(ctx(t), createConfig("next"))
	noError(t, err)
	if took := time.Since(begun); took >= heartbeatTimeout/2 {
		t.Errorf("the next write succeeded after %v, want less than %v", took, heartbeatTimeout/2)
	}
}

func TestNoQuorum(t *testing.T) {
	synctest.Test(t, testNoQuorum)
}

func testNoQuorum(t *testing.T) {
	c := newCluster(t, 3)
	lead := c.leader(c.peers...)
	rest := c.others(lead)
	eventually.True(t, "two of three would have a quorum", func() bool {
		r, err := lead.Without(ctx(t), rest[0].id)
		return err == nil && r.Quorum()
	})
	rest[0].down()
	if r, err := lead.Without(ctx(t), rest[1].id); err != nil || r.Quorum() || r.Voters != 2 {
		t.Errorf("one of two would not have a quorum: %+v, %v", r, err)
	}
	eventually.True(t, "the leader reports the dead manager", func() bool {
		r, err := rest[1].Reachable(ctx(t))
		return err == nil && !r[rest[0].id] && r[rest[1].id] && r[lead.id]
	})
	lead.down()
	short, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	_, err := rest[1].Propose(short, createConfig("lost"))
	if !errdefs.IsUnavailable(err) || !bytes.HasPrefix([]byte(err.Error()), []byte(noLeader)) {
		t.Errorf("without a quorum Propose fails with %v", err)
	}
	// One manager restarts, so there is a quorum again.
	c.start(rest[0])
	_, err = rest[1].Propose(ctx(t), createConfig("back"))
	noError(t, err)
}

func TestAllRestartFromDisk(t *testing.T) {
	synctest.Test(t, testAllRestartFromDisk)
}

func testAllRestartFromDisk(t *testing.T) {
	c := newCluster(t, 3)
	for i := range 10 {
		_, err := c.peers[i%3].Propose(ctx(t), createConfig(fmt.Sprintf("early-%d", i)))
		noError(t, err)
	}
	for _, p := range c.peers {
		noError(t, p.Barrier(ctx(t)))
		noError(t, p.Snapshot())
		noError(t, p.Snapshot())
	}
	_, err := c.peers[1].Propose(ctx(t), createConfig("late"))
	noError(t, err)
	for _, p := range c.peers {
		p.down()
	}
	for _, p := range c.peers {
		noPlaintext(t, p.dir)
		c.start(p)
	}
	for _, p := range c.peers {
		noError(t, p.Barrier(ctx(t)))
		if n := count(p.store); n != 11 {
			t.Errorf("%s has %d configs after the restart, want 11", p.id, n)
		}
	}
}

// noPlaintext checks that no file contains data of the objects in plaintext.
func noPlaintext(t *testing.T, dir string) {
	t.Helper()
	files, bytesSeen := 0, 0
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files++
		bytesSeen += len(data)
		// In JSON, the data of a config is base64, and its labels are plain text.
		for _, m := range []string{marker, "UExBSU5URVhULU1BUktFUi", "early-"} {
			if bytes.Contains(data, []byte(m)) {
				t.Errorf("%s contains %q in plaintext", path, m)
			}
		}
		return err
	})
	noError(t, err)
	if files < 4 {
		t.Errorf("only %d files in %s: is there no snapshot?", files, dir)
	}
	info, err := os.Stat(filepath.Join(dir, "raft.key"))
	noError(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("the key has mode %v", info.Mode())
	}
}

func TestLateManagerGetsSnapshot(t *testing.T) {
	synctest.Test(t, testLateManagerGetsSnapshot)
}

func testLateManagerGetsSnapshot(t *testing.T) {
	c := newCluster(t, 1)
	p := c.peers[0]
	for i := range 5 {
		_, err := p.Propose(ctx(t), createConfig(fmt.Sprintf("c-%d", i)))
		noError(t, err)
	}
	// The log entries are gone, so a new manager needs a snapshot.
	cfg := p.raft.ReloadableConfig()
	cfg.TrailingLogs = 0
	noError(t, p.raft.ReloadConfig(cfg))
	noError(t, p.Snapshot())
	q := c.add(t.TempDir())
	noError(t, q.Barrier(ctx(t)))
	if n := count(q.store); n != 5 {
		t.Errorf("the new manager has %d configs, want 5", n)
	}
	eventually.True(t, "two voters", func() bool { // entries after the snapshot may arrive after the barrier
		m := q.Members()
		return len(m) == 2 && m[0].Voter && m[1].Voter
	})
}

func TestMembers(t *testing.T) {
	synctest.Test(t, testMembers)
}

func testMembers(t *testing.T) {
	c := newCluster(t, 3)
	lead := c.leader(c.peers...)
	rest := c.others(lead)

	err := lead.AddVoter(ctx(t), "ghost", "127.0.0.1:1")
	if !errdefs.IsFailedPrecondition(err) {
		t.Errorf("a manager that does not answer was added: %v", err)
	}
	err = rest[0].AddVoter(ctx(t), "ghost", rest[1].addr)
	if !errdefs.IsFailedPrecondition(err) {
		t.Errorf("a manager was added with the address of another: %v", err)
	}
	noError(t, rest[0].TransferLeadership(ctx(t)))
	eventually.True(t, "another leader", func() bool {
		id, _ := lead.Leader()
		return id != "" && id != lead.id
	})
	// A leader that leaves transfers its leadership first.
	lead = c.leader(c.peers...)
	rest = c.others(lead)
	noError(t, lead.Remove(ctx(t), lead.id))
	noError(t, rest[0].Remove(ctx(t), lead.id)) // a second removal returns no error
	lead.down()
	noError(t, rest[0].Barrier(ctx(t)))
	if m := rest[0].Members(); len(m) != 2 {
		t.Errorf("members after the removal: %+v", m)
	}
	_, err = rest[1].Propose(ctx(t), createConfig("two"))
	noError(t, err)
	noError(t, rest[0].Remove(ctx(t), rest[1].id))
	rest[1].down()
	if err := rest[0].Remove(ctx(t), rest[0].id); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("the last manager was removed: %v", err)
	}
	_, err = rest[0].Propose(ctx(t), createConfig("one"))
	noError(t, err)
}

func TestForceNewCluster(t *testing.T) {
	synctest.Test(t, testForceNewCluster)
}

func testForceNewCluster(t *testing.T) {
	c := newCluster(t, 3)
	_, err := c.peers[0].Propose(ctx(t), createConfig("kept"))
	noError(t, err)
	for _, p := range c.peers {
		noError(t, p.Barrier(ctx(t)))
	}
	for _, p := range c.peers {
		p.down()
	}
	p := c.peers[2]
	noError(t, ForceNewCluster(Config{Dir: p.dir, NodeID: p.id, Addr: p.addr}))
	c.start(p)
	_, err = p.Propose(ctx(t), createConfig("new"))
	noError(t, err)
	if !has(p.store, "kept") || len(p.Members()) != 1 {
		t.Errorf("kept: %v, members %+v", has(p.store, "kept"), p.Members())
	}
	if err := ForceNewCluster(Config{Dir: t.TempDir(), NodeID: "x", Addr: "127.0.0.1:1"}); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("recovery without state: %v", err)
	}
}

func TestLeaderChanges(t *testing.T) {
	synctest.Test(t, testLeaderChanges)
}

func testLeaderChanges(t *testing.T) {
	c := newCluster(t, 1)
	changes, stop := c.peers[0].LeaderChanges()
	defer stop()
	for lead := range changes {
		if lead {
			break
		}
	}
	c.peers[0].down()
	eventually.True(t, "the subscription ends", func() bool {
		_, ok := <-changes
		return !ok
	})
}

// A former manager still has its certificate. It must not receive the log if it listens on a member's address.
func TestFormerManagerGetsNoLog(t *testing.T) {
	synctest.Test(t, testFormerManagerGetsNoLog)
}

func testFormerManagerGetsNoLog(t *testing.T) {
	c := newCluster(t, 3)
	lead := c.leader(c.peers...)
	gone := c.others(lead)[0]
	gone.down()
	former := c.prepare("former", t.TempDir())
	former.addr = gone.addr
	c.start(former)
	defer former.down()
	conn, err := lead.stream.Dial(raft.ServerAddress(gone.addr), 10*time.Second)
	if err == nil {
		conn.Close()
		t.Error("the leader sends its log to a node that is no member")
	} else if !strings.Contains(err.Error(), "of node former") {
		t.Error(err)
	}
}

func TestCloseEndsPendingRequests(t *testing.T) {
	requests := map[string]func(p *peer, ctx context.Context, name string) error{
		"read": func(p *peer, ctx context.Context, _ string) error { return p.ConfirmLeader(ctx) },
		"write": func(p *peer, ctx context.Context, name string) error {
			_, err := p.Propose(ctx, createConfig(name))
			return err
		},
	}
	for kind, request := range requests {
		t.Run(kind, func(t *testing.T) {
			for range 10 { // whether raft drops a request depends on the scheduler
				synctest.Test(t, func(t *testing.T) { // it fails if a goroutine stays blocked
					c := newCluster(t, 1)
					p := c.leader(c.peers...)
					var started, ended sync.WaitGroup
					for i := range 20 {
						started.Add(1)
						ended.Go(func() {
							err := request(p, ctx(t), fmt.Sprint("first-", i))
							started.Done()
							for n := 0; err == nil; n++ {
								err = request(p, ctx(t), fmt.Sprint("config-", i, "-", n))
							}
						})
					}
					started.Wait()
					p.down()
					ended.Wait()
				})
			}
		})
	}
}
