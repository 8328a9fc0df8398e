package meshd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/features/web/storage"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/meshd/features/web/storage/server"
)

// storageOf starts the certificate storage of a node's proxy.
func (n *simNode) storageOf() (s *storage.Storage, stop func()) {
	network, addr := n.sim.network.Host(n.name), fmt.Sprint("certificates of ", n.name, " ", rand.Uint64())
	ctx, cancel := context.WithCancel(context.Background())
	relaying, stopRelay := context.WithCancel(context.Background())
	l, err := network.Listen(ctx, addr)
	n.sim.must(err)
	relay := &server.Relay{Logger: n.sim.log, Connect: func(ctx context.Context) (server.Session, error) {
		n.mu.Lock()
		a, client := n.agent, n.client
		n.mu.Unlock()
		return server.Session{Client: client, Manager: a.Manager(ctx), AwaitLoss: a.AwaitLoss}, ctx.Err()
	}}
	s = storage.New(storage.Config{Logger: n.sim.log, Dial: func(ctx context.Context) (net.Conn, error) { return network.Dial(ctx, addr) }})
	var proxy, daemon sync.WaitGroup
	daemon.Go(func() { n.sim.must(relay.Serve(relaying, l)) })
	proxy.Go(func() { s.Run(ctx) })
	return s, func() {
		cancel()
		proxy.Wait()
		stopRelay()
		daemon.Wait()
	}
}

// All nodes must see the same files, which behave as certmagic expects.
func TestCertificateStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 3, 2)
		defer s.close()
		var nodes []*storage.Storage
		for _, n := range s.nodes {
			st, stop := n.storageOf()
			defer stop()
			nodes = append(nodes, st)
		}
		want := &certmagic.FileStorage{Path: s.memoryDir()}
		ctx := t.Context()
		for i := range scaled(200) {
			if i == scaled(100) {
				old := s.awaitLeader()
				old.crash()
				defer old.start()
				nodes = slices.Delete(nodes, slices.Index(s.nodes, old), slices.Index(s.nodes, old)+1)
				s.awaitLeader()
			}
			st := nodes[s.rng.IntN(len(nodes))]
			key := fmt.Sprintf("certificates/ca%d/host%d.example.com/file%d", s.rng.IntN(2), s.rng.IntN(4), s.rng.IntN(3))
			value := bytes.Repeat([]byte{byte(i)}, s.rng.IntN(100))
			switch s.rng.IntN(4) {
			case 0:
				if s.rng.IntN(2) == 0 {
					key = key[:len(key)-len("/file0")] // a directory
				}
				s.must(errors.Join(st.Delete(ctx, key), want.Delete(ctx, key)))
			default:
				s.must(errors.Join(st.Store(ctx, key, value), want.Store(ctx, key, value)))
			}
			compareStorages(t, st, want) // at once, because a node must see its own changes
			<-time.After(time.Second)
		}
		for _, st := range nodes {
			compareStorages(t, st, want)
		}
	})
}

func compareStorages(t *testing.T, got, want certmagic.Storage) {
	t.Helper()
	ctx := t.Context()
	for _, prefix := range []string{"certificates", "certificates/ca0", "certificates/ca1/host2.example.com", "missing"} {
		for _, recursive := range []bool{false, true} {
			a, errA := got.List(ctx, prefix, recursive)
			b, errB := want.List(ctx, prefix, recursive)
			// Directories that are empty exist only on disk.
			b = slices.DeleteFunc(b, func(key string) bool { return isEmptyDir(ctx, want, key) })
			slices.Sort(a)
			slices.Sort(b)
			if !slices.Equal(a, b) || errors.Is(errA, fs.ErrNotExist) != (errors.Is(errB, fs.ErrNotExist) || len(b) == 0) {
				t.Fatalf("list %s, recursive %v: %q, %v; want %q, %v", prefix, recursive, a, errA, b, errB)
			}
			for _, key := range b {
				infoA, errA := got.Stat(ctx, key)
				infoB, errB := want.Stat(ctx, key)
				if errA != nil || errB != nil || infoA.IsTerminal != infoB.IsTerminal || infoA.Modified.IsZero() || infoB.IsTerminal && infoA.Size != infoB.Size {
					t.Fatalf("stat %s: %+v, %v; want %+v, %v", key, infoA, errA, infoB, errB)
				}
				a, errA := got.Load(ctx, key)
				b, errB := want.Load(ctx, key)
				if !bytes.Equal(a, b) || (errA == nil) != (errB == nil) || !got.Exists(ctx, key) {
					t.Fatalf("load %s: %q, %v; want %q, %v", key, a, errA, b, errB)
				}
			}
		}
	}
	if _, err := got.Load(ctx, "missing"); !errors.Is(err, fs.ErrNotExist) || got.Exists(ctx, "missing") {
		t.Errorf("load a missing file: %v", err)
	}
}

func isEmptyDir(ctx context.Context, s certmagic.Storage, key string) bool {
	info, _ := s.Stat(ctx, key)
	if info.IsTerminal {
		return false
	}
	below, _ := s.List(ctx, key, true)
	return !slices.ContainsFunc(below, func(key string) bool { info, _ := s.Stat(ctx, key); return info.IsTerminal })
}

// A certificate must reach all nodes at once, also those whose manager or connection was gone.
func TestCertificatesReachAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 2, 3, 3)
		defer s.close()
		from, stop := s.nodes[3].storageOf()
		defer stop()
		to, stop := s.nodes[4].storageOf()
		defer stop()
		for i := range 5 {
			key := fmt.Sprint("certificates/", i)
			began := time.Now()
			s.must(from.Store(t.Context(), key, []byte("certificate")))
			keys := <-to.Changes()
			if !slices.Contains(keys, key) {
				t.Errorf("changed: %q, want %s", keys, key)
			}
			if value, err := to.Load(t.Context(), key); err != nil || string(value) != "certificate" {
				t.Errorf("load: %q, %v", value, err)
			}
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("a certificate reached the other node after %v", took)
			}
			s.nodes[i%3].crash()
			s.nodes[i%3].start()
		}
	})
}

// A lock must have one holder at a time, also while leaders change, and pass on soon after its holder has died.
func TestCertificateLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 3, 3, 3)
		defer s.close()
		const rounds = 2
		var holders, done atomic.Int32
		var all sync.WaitGroup
		for _, n := range s.nodes[3:] {
			st, stop := n.storageOf()
			defer stop()
			for range 2 {
				all.Go(func() {
					for range rounds {
						s.must(st.Lock(context.Background(), "one"))
						if holders.Add(1) != 1 {
							t.Error("a lock has two holders")
						}
						<-time.After(2 * message.Lease / 3)
						if err := st.RenewLockLease(t.Context(), "one", time.Minute); err != nil {
							t.Error(err)
						}
						holders.Add(-1)
						s.must(st.Unlock(context.Background(), "one"))
						done.Add(1)
					}
				})
			}
		}
		for done.Load() < 2 {
			<-time.After(time.Second)
		}
		old := s.awaitLeader()
		old.crash()
		old.start()
		all.Wait()

		// The holder's machine dies.
		dying, stopDying := s.nodes[3].storageOf()
		s.must(dying.Lock(t.Context(), "two"))
		other, stop := s.nodes[4].storageOf()
		defer stop()
		if ok, err := other.TryLock(t.Context(), "two"); ok || err != nil {
			t.Errorf("got a lock that another node holds: %v", err)
		}
		for _, n := range s.nodes[:3] {
			s.network.Part(n.name, s.nodes[3].name)
		}
		began := time.Now()
		s.must(other.Lock(t.Context(), "two"))
		if took := time.Since(began); took > message.Lease+5*time.Second {
			t.Errorf("the lock of a dead node passed on after %v", took)
		}
		if err := dying.RenewLockLease(t.Context(), "two", time.Minute); err == nil {
			t.Error("a node that was cut off still believes to have its lock")
		}
		s.network.JoinAll()
		stopDying()

		// A proxy that ends releases its locks at once.
		ended, stopEnded := s.nodes[5].storageOf()
		s.must(ended.Lock(t.Context(), "three"))
		stopEnded()
		if ok, err := other.TryLock(t.Context(), "three"); !ok || err != nil {
			t.Errorf("the lock of a proxy that ended is not free: %v", err)
		}
	})
}
