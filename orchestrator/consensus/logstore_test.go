package consensus

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// The last release must open this release's log. The wanted bytes were written by hashicorp/raft-boltdb 2.3.1, which defined the format.
func TestLogFileFormat(t *testing.T) {
	entries := []*raft.Log{
		{Index: 1, Term: 1, Type: raft.LogNoop},
		{
			Index: 258, Term: 1 << 32, Type: raft.LogConfiguration, Data: []byte("data"), Extensions: []byte("ext"),
			AppendedAt: time.Unix(1800000000, 5),
		},
	}
	want := map[string]string{
		"conf/CurrentTerm":                      "term",
		"logs/\x00\x00\x00\x00\x00\x00\x00\x01": "\x86\xaaAppendedAt\xc0\xa4Data\xc0\xaaExtensions\xc0\xa5Index\x01\xa4Term\x01\xa4Type\x01",
		"logs/\x00\x00\x00\x00\x00\x00\x01\x02": "\x86\xaaAppendedAt\xa8\x00\x00\x00\x14kI\xd2\x00\xa4Data\xa4data\xaaExtensions\xa3ext" +
			"\xa5Index\xcd\x01\x02\xa4Term\xcf\x00\x00\x00\x01\x00\x00\x00\x00\xa4Type\x05",
	}
	s, err := openLogStore(filepath.Join(t.TempDir(), logFile))
	noError(t, err)
	defer s.Close()
	noError(t, s.StoreLogs(entries))
	noError(t, s.Set([]byte(keyTerm), []byte("term")))

	stored := map[string]string{}
	noError(t, s.db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(bucket []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(key, value []byte) error {
				stored[string(bucket)+"/"+string(key)] = string(value)
				return nil
			})
		})
	}))
	if !maps.Equal(stored, want) {
		t.Errorf("the file has %q, want %q", stored, want)
	}
	for _, entry := range entries {
		var got raft.Log
		noError(t, s.GetLog(entry.Index, &got))
		if diff := cmp.Diff(entry, &got); diff != "" {
			t.Errorf("entry %d (-want +got):\n%s", entry.Index, diff)
		}
	}
	info, err := os.Stat(s.path)
	noError(t, err)
	if info.Mode() != 0o600 {
		t.Errorf("the file has mode %v, want access only for its owner", info.Mode())
	}
	if _, err := s.Get([]byte(keyCandidate)); err == nil || err.Error() != "not found" {
		t.Errorf("a missing value gives %v, want the text that raft expects", err)
	}
}

// The log behaves like a map, through overwrites, deletions and restarts. Entries remain valid after their file is closed.
func TestLogStoreAgainstMap(t *testing.T) {
	const indexes = 300
	random := rand.New(rand.NewPCG(1, 2))
	s, err := openLogStore(filepath.Join(t.TempDir(), logFile))
	noError(t, err)
	defer func() { s.Close() }()
	model := map[uint64]raft.Log{}
	for step := range uint64(60) {
		first := random.Uint64N(indexes)
		last := min(first+random.Uint64N(indexes/2), indexes)
		if random.IntN(2) == 0 {
			noError(t, s.DeleteRange(first, last))
			maps.DeleteFunc(model, func(i uint64, _ raft.Log) bool { return first <= i && i <= last })
		} else {
			var entries []*raft.Log
			for i := first + 1; i <= last; i++ {
				model[i] = raft.Log{Index: i, Term: step, Data: bytes.Repeat([]byte{byte(step)}, 1+random.IntN(1000))}
				entries = append(entries, new(model[i]))
			}
			noError(t, s.StoreLogs(entries))
		}
		checkEnds(t, s, slices.Sorted(maps.Keys(model)))

		got := map[uint64]raft.Log{}
		var l raft.Log // reused, as raft may do
		for i := range uint64(indexes + 1) {
			if err := s.GetLog(i, &l); !errors.Is(err, raft.ErrLogNotFound) {
				noError(t, err)
				got[i] = l
			}
		}
		noError(t, s.Close())
		same := func(a, b raft.Log) bool { return a.Index == b.Index && a.Term == b.Term && bytes.Equal(a.Data, b.Data) }
		if !maps.EqualFunc(model, got, same) {
			t.Fatalf("step %d (-want +got):\n%s", step, cmp.Diff(model, got))
		}
		s, err = openLogStore(s.path)
		noError(t, err)
	}
	noError(t, s.DeleteRange(0, indexes))
	checkEnds(t, s, nil)
}

func checkEnds(t *testing.T, s *logStore, indexes []uint64) {
	t.Helper()
	if len(indexes) == 0 {
		indexes = []uint64{0}
	}
	first, err := s.FirstIndex()
	noError(t, err)
	last, err := s.LastIndex()
	noError(t, err)
	if first != indexes[0] || last != indexes[len(indexes)-1] {
		t.Fatalf("the log has entries %d to %d, want %d to %d", first, last, indexes[0], indexes[len(indexes)-1])
	}
}
