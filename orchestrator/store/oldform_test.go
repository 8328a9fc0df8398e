package store

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"
)

// migrate runs the migration to its end, and calls check with a replica that restarts from a snapshot after each step.
func (c testCluster) migrate(check func(*Store)) {
	c.t.Helper()
	for done := false; !done; {
		if err := c.try(func(tx *Tx) error { err := tx.Migrate(); done = tx.Len() == 0; return err }); err != nil {
			c.t.Fatal(err)
		}
		check(c.store)
		restarted, _ := copyOf(c.t, c.store)
		check(restarted)
	}
	c.store.View(func(v *View) {
		if len(v.oldForms()) > 0 || len(v.Cluster().BlockedNodes) > 0 {
			c.t.Error("old forms remain after the migration")
		}
	})
}

func (c testCluster) put(key string, value []byte) {
	c.t.Helper()
	if err := c.try(func(tx *Tx) error { return tx.PutFile(key, value) }); err != nil {
		c.t.Fatal(err)
	}
}

func TestMigrationKeepsEverythingInEachStep(t *testing.T) {
	if testing.Short() {
		t.Skip("slow, and starts no goroutines")
	}
	c := newTestCluster(t, &Cluster{}, newManager("a"))
	files, now := map[string][]byte{}, time.Now()
	for i := range maxMigrated + 10 {
		key, size := fmt.Sprint("certificates/", i), i%7
		if i < 3 {
			size = 1 << 20
		}
		files[key] = bytes.Repeat([]byte{byte(i)}, size)
		c.put(key, files[key])
	}
	var blocked []string
	for i := range maxListedNodes + maxMigrated + 10 {
		blocked = append(blocked, fmt.Sprint("node", i))
		c.do(func(tx *Tx) { tx.BlockNodes(now, now.Add(time.Hour), blocked[i]) })
	}
	var before File
	c.do(func(tx *Tx) { before, _ = tx.File("certificates/5"); tx.RaiseLevel(nil) })
	c.migrate(func(s *Store) {
		checkFiles(t, s, files)
		s.View(func(v *View) {
			if i := slices.IndexFunc(blocked, func(id string) bool { return !v.Blocked(id) }); i >= 0 {
				t.Fatalf("%s is not blocked", blocked[i])
			}
			if f, _ := v.File(before.Key); !f.Modified.Equal(before.Modified) {
				t.Fatalf("a file was modified at %s, want %s", f.Modified, before.Modified)
			}
		})
	})
	for _, entry := range c.entries {
		if len(entry) > MaxBatch {
			t.Errorf("a batch takes %d bytes", len(entry))
		}
	}
	for _, step := range []struct {
		after   time.Duration
		blocked int
	}{{time.Hour, len(blocked)}, {72 * time.Hour, 0}} {
		for range 10 {
			c.do(func(tx *Tx) { tx.BlockNodes(now.Add(step.after), now.Add(100*time.Hour), "late") })
		}
		if got := len(blockTable.in(&c.store.view).table.rows) - 1; got != step.blocked {
			t.Errorf("%d blocks after %s, want %d", got, step.after, step.blocked)
		}
	}
}

// The first release kept all removed nodes in one list, which may not fit into a batch.
func TestMigrationOfLongList(t *testing.T) {
	if testing.Short() {
		t.Skip("slow, and starts no goroutines")
	}
	const listed = 20 * maxMigrated
	cluster := &Cluster{Level: LevelKinds, BlockedNodes: map[string]time.Time{}}
	for i := range listed {
		cluster.BlockedNodes[fmt.Sprintf("%025d", i)] = time.Now()
	}
	c := newTestCluster(t, cluster)
	c.migrate(func(*Store) {})
	if got := len(blockTable.in(&c.store.view).table.rows); got != listed {
		t.Errorf("%d blocks, want %d", got, listed)
	}
	if i := slices.IndexFunc(c.entries[1:], func(e []byte) bool { return len(e) > len(c.entries[0])/4 }); i >= 0 {
		t.Errorf("step %d has written the list", i)
	}
}

// A manager that lags may write the old form after another one has written the new form. The later write counts.
func TestFileInBothForms(t *testing.T) {
	for first, want := range []string{"new", "old"} {
		c := newTestCluster(t, &Cluster{}, newManager("a"))
		old := c.prepare(func(tx *Tx) { _ = tx.PutFile("key", []byte("old")) })
		c.do(func(tx *Tx) { tx.RaiseLevel(nil) })
		batches := []Batch{old, c.prepare(func(tx *Tx) { _ = tx.PutFile("key", []byte("new")) })}
		for _, b := range []Batch{batches[first], batches[1-first]} {
			b.Time = time.Now()
			if _, err := c.Propose(t.Context(), b); err != nil {
				t.Fatal(err)
			}
		}
		c.store.View(func(v *View) {
			files := v.Files()
			if value, _ := files[0].Value(); len(files) != 1 || string(value) != want {
				t.Errorf("%d files, the first with %q; want one with %q", len(files), value, want)
			}
		})
		if b := c.prepare(func(tx *Tx) { tx.RemoveFile("key") }); len(b.Changes) != 2 {
			t.Errorf("the removal has %d changes, want one for each form", len(b.Changes))
		}
		c.migrate(func(s *Store) { checkFiles(t, s, map[string][]byte{"key": []byte(want)}) })
	}
}
