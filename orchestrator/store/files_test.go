package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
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
	for _, level := range []Level{LevelFirst, LevelKinds} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) { testFiles(t, level) })
	}
}

func testFiles(t *testing.T, level Level) {
	p := newTestCluster(t, &Cluster{Level: level})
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

// Managers of earlier versions must be able to read the log. They have known these Spec fields since the first
// release, and they keep Specs that have no service.
func TestFilesInLogsOfEarlierVersions(t *testing.T) {
	s := New()
	p := &loggedProposer{store: s}
	for _, value := range []string{"one", "two"} {
		if err := Transact(t.Context(), s, p, func(tx *Tx) error { return tx.PutFile("a/b", []byte(value)) }); err != nil {
			t.Fatal(err)
		}
	}
	known := []string{"Version", "CreatedAt", "UpdatedAt", "ServiceID", "Number", "Template", "RegistryAuth"}
	for _, data := range p.entries {
		var b wireBatch
		if err := decoding.Unmarshal(data, &b); err != nil {
			t.Fatal(err)
		}
		for _, c := range b.Changes {
			var fields map[string]cbor.RawMessage
			if err := decoding.Unmarshal(c.Body, &fields); err != nil {
				t.Fatal(err)
			}
			for name := range fields {
				if !slices.Contains(known, name) {
					t.Errorf("earlier versions do not know the field %s", name)
				}
			}
			if c.Kind != KindSpec || c.Key[0] != '.' {
				t.Errorf("change of %s %s, want a Spec without a service", c.Kind, c.Key)
			}
		}
	}
}

// Files and blocked nodes are both Specs without a service, and must not affect each other.
func TestFilesBesideBlockedNodes(t *testing.T) {
	s := New()
	p := &loggedProposer{store: s}
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	if err := Transact(t.Context(), s, p, func(tx *Tx) error {
		tx.Create(&Cluster{BlockedNodes: map[string]time.Time{}})
		return tx.PutFile("2020-01-01", []byte("-- 2020-01-01 --"))
	}); err != nil {
		t.Fatal(err)
	}
	var ids []string
	for i := range maxListedNodes + 10 {
		ids = append(ids, fmt.Sprint("node", i))
	}
	for _, at := range []time.Time{now, now.AddDate(1, 0, 0)} { // the second time removes the first blocks
		if err := Transact(t.Context(), s, p, func(tx *Tx) error {
			tx.BlockNodes(at, at.AddDate(0, 0, 90), ids...)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		ids = ids[1:]
		checkFiles(t, s, map[string][]byte{"2020-01-01": []byte("-- 2020-01-01 --")})
	}
	s.View(func(v *View) {
		if !v.Blocked("node5") || v.Blocked("2020-01-01") {
			t.Error("blocked nodes have changed")
		}
	})
}
