package allocator

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
)

// A node may have 2,000 containers on 64 networks each that cannot get their last address. They
// are retried whenever an address is released.
func TestRollbackOfManyAddresses(t *testing.T) {
	al := newAllocations(nil)
	first := reservation{"n", netip.MustParseAddr("10.0.0.1")}
	if err := al.setAddrs("task", []reservation{first}); err != nil {
		t.Fatal(err)
	}
	const addrs = 128
	allocate := func() {
		al.begin()
		for i := range addrs {
			al.record("task", reservation{"n", netip.AddrFrom4([4]byte{10, 0, 1, byte(i)})})
		}
	}
	allocate()
	if n := len(al.claims["task"]); n != addrs+1 || len(al.owners) != n {
		t.Fatalf("the task has %d addresses", n)
	}
	al.rollback()
	if got := al.claims["task"]; !slices.Equal(got, []reservation{first}) || len(al.owners) != 1 {
		t.Errorf("after a rollback, the task has %v, and %d addresses are in use", got, len(al.owners))
	}
	if n := testing.AllocsPerRun(10, func() { allocate(); al.rollback() }); n > 5*addrs {
		t.Errorf("%v allocations for %d addresses", n, addrs)
	}
}

// A service that fails releases its addresses at once, and another one may get them before the
// batch is rolled back.
func TestRollbackAfterRestore(t *testing.T) {
	al := newAllocations(nil)
	c := reservation{"n", netip.MustParseAddr("10.0.0.1")}
	al.begin()
	al.record("one", c)
	al.restore("one", nil)
	al.record("two", c)
	if al.rollbackTo(1); al.owners[c] != "" {
		t.Errorf("the address belongs to %q", al.owners[c])
	}
	al.record("two", c)
	al.undo = al.undo[:1]
	if al.rollback(); al.owners[c] != "two" {
		t.Errorf("the address of service two belongs to %q", al.owners[c])
	}
	if fmt.Sprint(al.claims) != fmt.Sprint(map[string][]reservation{"two": {c}}) {
		t.Errorf("claims: %v", al.claims)
	}
}
