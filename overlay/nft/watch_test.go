package nft

import (
	"context"
	"runtime"
	"testing"
	"time"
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
	f := newFirewall(t, false)
	if err := PutEgress(Egress{"10.254.0.0/16", 7953}); err != nil {
		t.Fatal(err)
	}
	f.tables("-P INPUT ACCEPT")
	changed := make(chan struct{}, 1000)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread stays in the namespace
		if err := f.enter(); err != nil {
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
	awaitChange(t, changed, "new rule of the host", func() { f.tables("-A INPUT -j DROP") })
	awaitChange(t, changed, "deletion of our table", func() { f.sh("nft", "flush ruleset"); _ = PutEgress(Egress{"10.254.0.0/16", 7953}) })
}
