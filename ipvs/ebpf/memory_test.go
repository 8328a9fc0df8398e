package ebpf

import (
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/memlimit"
)

func TestTableWithoutMemory(t *testing.T) {
	p := pair{b: newRig(t)}
	lift := memlimit.Exhaust(t, func() {
		p.a = newOwnRig(t)
		p.set()
	})
	if table, err := p.a.b.Table(); err != nil || !table.NoMemoryAt.IsZero() {
		t.Fatalf("got %+v, %v before the first connection, want no lack of memory", table, err)
	}
	opened := len(p.fill(toLocalTask, 1))
	table, err := p.a.b.Table()
	if err != nil || time.Since(table.NoMemoryAt) > time.Minute || table.Refused > 0 || p.a.drops("no-entry") == 0 {
		t.Errorf("got %+v, %v after %d connections, want a recent lack of memory, and no refusal", table, err, opened)
	}
	lift()
	eventually.True(t, "a connection without the limit", func() bool { return p.conn(toLocalTask, 2, 1).open() })
}
