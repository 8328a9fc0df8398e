package conntrack

import (
	"net/netip"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/test/support/need"
)

func TestAddMeetsAnExpiringEntry(t *testing.T) {
	need.Root(t)
	runtime.LockOSThread() // the namespace ends with the thread
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	client, task := netip.MustParseAddrPort("192.0.2.1:2000"), netip.MustParseAddrPort("10.0.0.2:80")
	e := Entry{OneWay: true, Lifetime: time.Second}
	e.Phase, e.Translation = ipvs.Open, ipvs.Translation{Protocol: ipvs.TCP, Client: client, Source: client, To: task, Backend: task}
	err := With(func(table *Table) error {
		for start := time.Now(); time.Since(start) < 2*e.Lifetime; {
			if ok, err := table.Add(e); !ok {
				t.Fatalf("the same entry was refused after %v: %v", time.Since(start), err)
			}
		}
		e.Lifetime = time.Hour
		_, err := table.Add(e)
		if have, _ := table.Get(ipvs.TCP, client, task); have.Lifetime < time.Minute {
			t.Errorf("the entry ends in %v, want about an hour", have.Lifetime)
		}
		e.Backend = netip.MustParseAddrPort("10.0.0.3:80")
		if ok, _ := table.Add(e); ok {
			t.Error("another connection took the addresses")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
