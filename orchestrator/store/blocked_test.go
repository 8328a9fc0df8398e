package store_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// Each removal must only add a small log entry, however many nodes were removed before, and all
// removed nodes must stay blocked until their blocks expire.
func TestBlockedNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow, and starts no goroutines")
	}
	const removed, most = 1000, 20 << 10
	st, p := storetest.New()
	storetest.Create(t, st, p, &store.Cluster{})
	largest := 0
	p.Refuse(func(b store.Batch) error {
		data, err := b.Encode()
		largest = max(largest, len(data))
		return err
	})
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	until := now.Add(90 * 24 * time.Hour)
	block := func(at, until time.Time, ids ...string) {
		t.Helper()
		storetest.Do(t, st, p, func(tx *store.Tx) { tx.BlockNodes(at, until, ids...) })
	}
	blocked := func(st *store.Store, ids ...string) (n int) {
		st.View(func(v *store.View) {
			for _, id := range ids {
				if v.Blocked(id) {
					n++
				}
			}
		})
		return n
	}
	var ids []string
	for i := range removed {
		ids = append(ids, fmt.Sprintf("%025d", i))
		block(now, until, ids[i])
	}
	if largest > most {
		t.Errorf("a removal takes %d bytes in the log", largest)
	}
	var saved bytes.Buffer
	if err := st.Snapshot()(&saved); err != nil {
		t.Fatal(err)
	}
	restored := store.New()
	if err := restored.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]*store.Store{"after the removals": st, "from a snapshot": restored} {
		if n := blocked(s, ids...); n != removed || blocked(s, "another", "") != 0 {
			t.Errorf("%s %d of %d removed nodes are blocked, and %d others", name, n, removed, blocked(s, "another", ""))
		}
	}

	block(until.Add(-time.Hour), until, ids[removed-1], "early")
	if n := blocked(st, ids...); n != removed {
		t.Errorf("%d of %d are blocked an hour before the end", n, removed)
	}
	again := until.Add(48 * time.Hour)
	for i := range 20 {
		block(again, again.Add(time.Hour), fmt.Sprint("late", i), ids[removed-1])
	}
	if n := blocked(st, ids[:removed-1]...); n != 0 || blocked(st, ids[removed-1], "late0", "late19") != 3 {
		t.Errorf("%d expired blocks remain; %d of 3 new blocks exist", n, blocked(st, ids[removed-1], "late0", "late19"))
	}
	if largest > most {
		t.Errorf("removing expired blocks takes %d bytes in the log", largest)
	}
}
