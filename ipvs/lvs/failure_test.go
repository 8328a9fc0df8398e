package lvs

import (
	"maps"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/test/support/need"
)

// A container with CAP_NET_ADMIN can make it impossible to set up its namespace. Nodes acknowledge no changes while Set fails.
func TestContainerThatAlwaysFailsDoesNotFailSet(t *testing.T) {
	tries := 0
	b := newBalancer(Config{Namespace: func(ipvs.ClientAddr) (*os.File, error) {
		tries++
		return os.Open(os.DevNull)
	}})
	s := ipvs.State{Clients: []ipvs.Client{{Addrs: []ipvs.ClientAddr{{VNI: network, Addr: netip.MustParseAddr("10.1.0.2")}}}}}
	if err := b.Set(s); err == nil {
		t.Fatal("the first failure is not reported")
	}
	if err := b.Set(s); err == nil || tries != 1 {
		t.Errorf("right after a failure: %v, after %d tries", err, tries)
	}
	for deadline := time.Now().Add(time.Minute); b.Set(s) != nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("Set still fails after a minute")
		}
	}
	if err := b.syncClient(b.state.Clients[0]); err == nil {
		t.Error("Run does not get the error")
	}
	if tries > reported+1 {
		t.Errorf("%d tries", tries)
	}
}

// A task that is replaced repeatedly has a new address each time.
func TestContainersThatFailInTurnDoNotFailSet(t *testing.T) {
	b := newBalancer(Config{Namespace: func(ipvs.ClientAddr) (*os.File, error) { return os.Open(os.DevNull) }})
	failed, addr := 0, netip.MustParseAddr("10.1.0.2")
	for range 5 * newFailures {
		if b.Set(ipvs.State{Clients: []ipvs.Client{{Addrs: []ipvs.ClientAddr{{VNI: network, Addr: addr}}}}}) != nil {
			failed++
		}
		addr = addr.Next()
	}
	if failed < newFailures || failed > newFailures+1 {
		t.Errorf("Set failed for %d containers, want %d", failed, newFailures)
	}
}

func TestMarksAreReadWithALimit(t *testing.T) {
	need.Network(t)
	marks := map[netip.Addr]uint32{netip.MustParseAddr("fd00::1"): markBase + 2}
	for a := netip.MustParseAddr("10.0.0.1"); len(marks) < 1000; a = a.Next() {
		marks[a] = markBase + 2*uint32(len(marks)+1)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine, and the namespace with it
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Error(err)
			return
		}
		if have, whole, err := readTable(1000); have != nil || whole || err != nil {
			t.Errorf("without a table: %v, %v, %v", have, whole, err)
		}
		if err := putTable(marks); err != nil {
			t.Error(err)
		}
		if have, whole, err := readTable(1000); !maps.Equal(have, marks) || !whole || err != nil {
			t.Errorf("read %d marks of %d, %v, %v", len(have), len(marks), whole, err)
		}
		if have, whole, err := readTable(100); have != nil || whole || err != nil {
			t.Errorf("beyond the limit: %d marks, %v, %v", len(have), whole, err)
		}
		sticky := []uint32{markBase + 3, markBase + 5}
		if err := putTable(marks, sticky...); err != nil {
			t.Error(err)
		}
		if have, err := readSticky(1000); !slices.Equal(have, sticky) || err != nil {
			t.Errorf("marks with affinity: %x, %v, want %x", have, err, sticky)
		}
		if whole, err := isTableComplete(sticky); !whole || err != nil {
			t.Errorf("the table with affinity is incomplete: %v", err)
		}
		if err := putTable(nil); err != nil {
			t.Error(err)
		}
	}()
	<-done
}
