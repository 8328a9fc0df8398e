package rpc

import (
	"crypto/tls"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
)

func TestHandshakesLeaveProcessorsFree(t *testing.T) {
	const callers = 50
	ca, err := certs.NewCA()
	noError(t, err)
	k := certstest.Keeper(t, ca, t.TempDir(), "m1", certs.RoleManager)
	cfg := k.ServerTLS("h2")
	certificate := cfg.GetCertificate
	var working, most atomic.Int64
	cfg.GetCertificate = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
		now := working.Add(1)
		defer working.Add(-1)
		for old := most.Load(); now > old && !most.CompareAndSwap(old, now); old = most.Load() {
		}
		time.Sleep(time.Millisecond)
		return certificate(h)
	}
	open, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	l := ListenVerified(open, cfg, slog.New(slog.DiscardHandler))
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			defer c.Close()
		}
	}()
	var calls sync.WaitGroup
	for range callers {
		calls.Go(func() {
			c, err := tls.Dial("tcp", open.Addr().String(), k.ClientTLS("h2"))
			if err != nil {
				t.Error(err)
				return
			}
			c.Close()
		})
	}
	calls.Wait()
	if limit := int64(max(runtime.GOMAXPROCS(0)/2, 1)); most.Load() > limit {
		t.Errorf("%d handshakes were computed at a time, want at most %d", most.Load(), limit)
	}
}

// A connection that is closed while it waits for a handshake slot must not leak the slot.
func TestClosedHandshakeKeepsNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newTurnsFor(1)
		first, second := turn{of: all}, turn{of: all}
		first.begin(nil)
		go second.begin(nil)
		synctest.Wait()
		second.end()
		first.end()
		synctest.Wait()
		if len(all.processors) != 0 {
			t.Error("nobody can get the processor")
		}
	})
}

// A manager's handshake does not queue behind those of many workers, and a flood of clients that claim to be managers does not
// starve workers.
func TestManagersAndOthersTakeTurns(t *testing.T) {
	ca, err := certs.NewCA()
	noError(t, err)
	manager := NewClient(certstest.Keeper(t, ca, t.TempDir(), "m1", certs.RoleManager)).tls(protoRPC).NextProtos
	worker := NewClient(certstest.Keeper(t, ca, t.TempDir(), "w1", certs.RoleWorker)).tls(protoRPC).NextProtos
	for name, c := range map[string]struct{ flood, single []string }{"manager": {worker, manager}, "worker": {manager, worker}} {
		synctest.Test(t, func(t *testing.T) {
			all := newTurnsFor(1)
			handshake := func(protos []string) {
				own := turn{of: all}
				own.begin(protos)
				time.Sleep(time.Second)
				own.end()
			}
			var flood sync.WaitGroup
			for range 100 {
				flood.Go(func() { handshake(c.flood) })
			}
			synctest.Wait()
			began := time.Now()
			handshake(c.single)
			if took := time.Since(began); took > 3*time.Second {
				t.Errorf("the %s was done after %v, want after two others", name, took)
			}
			flood.Wait()
		})
	}
}
