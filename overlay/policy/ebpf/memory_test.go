package ebpf

import (
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/memlimit"
)

func TestTableWithoutMemory(t *testing.T) {
	r := newRig(t)
	lift := memlimit.Exhaust(t, func() { r.allow("any", "none") })
	if table, err := r.Table(); err != nil || !table.NoMemoryAt.IsZero() {
		t.Fatalf("got %+v, %v before the first connection, want no lack of memory", table, err)
	}
	call := v4.in(network, policy.TCP, db, 80)
	for port := 0; r.run(call.fromPort(port), 1) == passed; port++ {
		if port == 20000 {
			t.Fatal("all connections pass, want the table to run out of memory")
		}
	}
	if table, err := r.Table(); err != nil || time.Since(table.NoMemoryAt) > time.Minute || table.Refused > 0 {
		t.Errorf("got %+v, %v, want a recent lack of memory, and no refusal", table, err)
	}
	lift()
	eventually.True(t, "a connection without the limit", func() bool { return r.run(call.fromPort(20001), 1) == passed })
}
