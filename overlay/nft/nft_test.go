package nft

import (
	"context"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/overlaytest"
)

// awaitChange calls do repeatedly until Watch reports a change.
func awaitChange(t *testing.T, changed <-chan struct{}, what string, do func()) {
	t.Helper()
	for deadline := time.After(10 * time.Second); ; {
		do()
		select {
		case <-changed:
			return
		case <-time.After(100 * time.Millisecond):
		case <-deadline:
			t.Fatalf("%s: no change reported", what)
		}
	}
}

func TestWatch(t *testing.T) {
	overlaytest.OwnNamespace(t)
	ns, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	if err := PutMasquerade(Masquerade{"10.254.0.0/16", 7953}); err != nil {
		t.Fatal(err)
	}
	overlaytest.Command(t, "iptables-nft", "-P", "INPUT", "ACCEPT")
	changed := make(chan struct{}, 1000)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread stays in the namespace
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- err
			return
		}
		done <- Watch(ctx, func() { changed <- struct{}{} })
	}()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	awaitChange(t, changed, "subscription", func() {})
	awaitChange(t, changed, "new rule of the host", func() { overlaytest.Command(t, "iptables-nft", "-A", "INPUT", "-j", "DROP") })
	awaitChange(t, changed, "deletion of our table", func() {
		overlaytest.Command(t, "nft", "flush ruleset")
		_ = PutMasquerade(Masquerade{"10.254.0.0/16", 7953})
	})
}

func TestMasquerade(t *testing.T) {
	overlaytest.OwnNamespace(t)
	for _, want := range []Masquerade{{"10.254.0.0/16 fd00::/64", 7953}, {"10.254.0.0/16", 53}, {}} {
		if err := PutMasquerade(want); err != nil {
			t.Fatal(err)
		}
		if got, err := MasqueradeOf(); err != nil || got != want {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
	}
}
