package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
)

// loggedProposer applies batches as raft does, and keeps their entries in the log.
type loggedProposer struct {
	store   *Store
	entries [][]byte
}

func (p *loggedProposer) Propose(_ context.Context, b Batch) (uint64, error) {
	data, err := b.Encode()
	if err != nil {
		return 0, err
	}
	if b, err = DecodeBatch(data); err != nil {
		return 0, err
	}
	p.entries = append(p.entries, data)
	return uint64(len(p.entries)), p.store.Apply(uint64(len(p.entries)), b)
}

func checkFiles(t *testing.T, s *Store, want map[string][]byte) {
	t.Helper()
	s.View(func(v *View) {
		size := int64(0)
		for _, f := range v.Files() {
			value, err := f.Value()
			if err != nil || !bytes.Equal(value, want[f.Key]) || f.Size() != len(value) || f.Version == 0 || f.Modified.IsZero() {
				t.Errorf("file %s: %q, %v, want %q; %+v", f.Key, value, err, want[f.Key], f)
			}
			size += int64(len(value))
		}
		if n, bytes := v.FileUsage(); n != len(want) || len(v.Files()) != n || bytes != size {
			t.Errorf("%d files with %d bytes, want %d with %d", n, bytes, len(want), size)
		}
		if _, ok := v.File("missing"); ok {
			t.Error("found a file that does not exist")
		}
	})
}

func TestFiles(t *testing.T) {
	p := newTestCluster(t, &Cluster{})
	s := p.store
	do := func(fn func(*Tx) error) error { return Transact(t.Context(), s, p, fn) }
	random := rand.New(rand.NewPCG(1, 2))
	want := map[string][]byte{}
	for range 500 {
		key, value := fmt.Sprintf("certificates/ca/host%d.crt", random.IntN(50)), make([]byte, random.IntN(40))
		for i := range value {
			value[i] = byte(random.Uint32())
		}
		before := len(p.entries)
		if err := do(func(tx *Tx) error {
			if random.IntN(3) == 0 {
				tx.RemoveFile(key)
				value = nil
				return nil
			}
			return tx.PutFile(key, value)
		}); err != nil {
			t.Fatal(err)
		}
		if value == nil {
			delete(want, key)
		} else {
			want[key] = value
		}
		s.View(func(v *View) {
			if changed := len(p.entries) > before; changed && v.FilesChanged() != uint64(len(p.entries)) {
				t.Fatalf("the last change is at %d, want %d", v.FilesChanged(), len(p.entries))
			}
		})
	}
	checkFiles(t, s, want)
	restored, _ := copyOf(t, s)
	checkFiles(t, restored, want)
	restored.Advance(10_000)
	checkFiles(t, restored, want)
	restored.View(func(v *View) {
		if v.FilesChanged() != 10_000 {
			t.Errorf("the last change is at %d", v.FilesChanged())
		}
	})

	before := len(p.entries)
	for key, value := range want {
		if err := do(func(tx *Tx) error { return tx.PutFile(key, value) }); err != nil || len(p.entries) != before {
			t.Fatalf("the same value again: %d entries in the log, %v", len(p.entries)-before, err)
		}
	}
	for _, key := range []string{"", "a b", "a\n", "/a", "a/", "a//b", "../a", ".", "ä"} {
		if err := do(func(tx *Tx) error { return tx.PutFile(key, nil) }); !errors.Is(err, ErrFileKey) {
			t.Errorf("key %q: %v", key, err)
		}
	}
}
