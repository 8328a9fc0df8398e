package consensus

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
)

// newStoppedFSM returns a state machine that is stopped, so that errors do not block.
func newStoppedFSM() *fsm {
	stop := make(chan struct{})
	close(stop)
	return newFSM(store.New(), nil, stop)
}

// dump returns the whole state of a replica.
func (f *fsm) dump(t testing.TB) string {
	t.Helper()
	var b bytes.Buffer
	fmt.Fprintln(&b, f.recent.list())
	if err := f.store.Snapshot()(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func entry(t testing.TB, b store.Batch) []byte {
	t.Helper()
	body, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return encodeEntry(proposalID{1}, body)
}

// Any entry has the same effect on every replica: it is applied, rejected without a change, or
// halts the replica without a change.
func FuzzEntry(f *testing.F) {
	b := createConfig("fuzz")
	f.Add(entry(f, b))
	b.Changes = append(b.Changes, b.Changes[0])
	f.Add(entry(f, b))
	for _, c := range []store.Change{
		{Action: store.Create, Kind: store.KindTask, Key: "t", Object: &store.Task{}}, {Action: store.Update, Kind: store.KindNode, Object: &store.Node{}},
		{Action: store.Remove, Kind: store.KindConfig, Key: "first"}, {Action: store.Remove, Kind: "moon", Key: "n"},
		{Action: "rename", Kind: store.KindNode, Object: &store.Node{}},
	} {
		f.Add(entry(f, store.Batch{Changes: []store.Change{c}}))
	}
	for _, seed := range []string{"", "{}", "\xa0", "\xf6"} { // the last two are an empty map and null in CBOR
		f.Add(encodeEntry(proposalID{2}, []byte(seed)))
	}
	first := createConfig("first")
	f.Fuzz(func(t *testing.T, data []byte) {
		one, two := newStoppedFSM(), newStoppedFSM()
		for _, r := range []*fsm{one, two} {
			r.Apply(&raft.Log{Index: 1, Data: entry(t, first)})
		}
		var before bytes.Buffer
		if err := one.store.Snapshot()(&before); err != nil {
			t.Fatal(err)
		}
		o, applied := one.Apply(&raft.Log{Index: 2, Data: data}).(outcome)
		two.Apply(&raft.Log{Index: 2, Data: data})
		if one.dump(t) != two.dump(t) || (one.failure() == nil) != (two.failure() == nil) {
			t.Error("two replicas differ after the same entry")
		}
		if _, _, err := decodeEntry(data); (err != nil) != (one.failure() != nil) {
			t.Errorf("decoding: %v, applying: %v", err, one.failure())
		}
		var after bytes.Buffer
		if err := one.store.Snapshot()(&after); err != nil {
			t.Fatal(err)
		}
		if !applied && !bytes.Equal(before.Bytes(), after.Bytes()) {
			t.Error("an invalid entry changed the state")
		}
		if applied && o.Code != "" && rows(before.Bytes()) != rows(after.Bytes()) {
			t.Error("a rejected entry changed the state")
		}
	})
}

// rows returns a snapshot without its first line, which contains the index.
func rows(snapshot []byte) string {
	_, rest, _ := bytes.Cut(snapshot, []byte("\n"))
	return string(rest)
}

// A valid snapshot is restored completely and produces the same snapshot again. An invalid one
// changes nothing.
func FuzzSnapshot(f *testing.F) {
	full := newStoppedFSM()
	full.Apply(&raft.Log{Index: 1, Data: entry(f, createConfig("fuzz"))})
	f.Add(persisted(f, full))
	f.Add(persisted(f, newStoppedFSM()))
	f.Add(persisted(f, full)[:100])
	f.Add([]byte("{\"Format\":1}\n{\"Format\":1,\"Index\":9,\"Objects\":1}\n{\"Kind\":\"task\",\"Body\":null}\n"))
	f.Add([]byte("{\"Format\":2}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := newStoppedFSM()
		r.Apply(&raft.Log{Index: 1, Data: entry(t, createConfig("kept"))})
		before := r.dump(t)
		if err := r.Restore(io.NopCloser(bytes.NewReader(data))); err != nil {
			if r.dump(t) != before {
				t.Errorf("a rejected snapshot changed the state: %v", err)
			}
			return
		}
		again := newStoppedFSM()
		if err := again.Restore(io.NopCloser(bytes.NewReader(persisted(t, r)))); err != nil {
			t.Fatalf("cannot restore a new snapshot: %v", err)
		}
		if again.dump(t) != r.dump(t) {
			t.Error("the snapshot of the restored state differs")
		}
	})
}

// sink stores a snapshot in memory.
type sink struct{ bytes.Buffer }

// ID, Cancel and Close implement raft.SnapshotSink.
func (*sink) ID() string    { return "fuzz" }
func (*sink) Cancel() error { return nil }
func (*sink) Close() error  { return nil }

func persisted(t testing.TB, r *fsm) []byte {
	t.Helper()
	s, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var out sink
	if err := s.Persist(&out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// A sealed snapshot that was changed in any way cannot be read to its end.
func FuzzSealedSnapshot(f *testing.F) {
	vault, err := certs.OpenVault(f.TempDir(), nil, true)
	if err != nil {
		f.Fatal(err)
	}
	var whole bytes.Buffer
	w, err := newSealWriter(vault.AEAD(), &whole)
	if err != nil {
		f.Fatal(err)
	}
	if _, err := w.Write(bytes.Repeat([]byte("0123456789"), 7000)); err != nil { // two chunks
		f.Fatal(err)
	}
	if err := w.finish(); err != nil {
		f.Fatal(err)
	}
	for _, at := range []int{0, prefixSize - 1, prefixSize, chunkSize, chunkSize + snapshotTag + prefixSize, whole.Len() - 1} {
		f.Add(uint32(at), byte(1), uint32(whole.Len()))
	}
	f.Add(uint32(0), byte(0), uint32(0))
	f.Add(uint32(0), byte(0), uint32(prefixSize+chunkSize+snapshotTag))
	f.Fuzz(func(t *testing.T, at uint32, flip byte, length uint32) {
		data := bytes.Clone(whole.Bytes())
		data[int(at)%len(data)] ^= flip
		data = data[:min(int(length), len(data))]
		same := bytes.Equal(data, whole.Bytes())
		r := newSealReader(vault.AEAD(), io.NopCloser(bytes.NewReader(data)))
		if _, err := io.Copy(io.Discard, r); (err == nil) != same {
			t.Errorf("byte %d changed by %d, %d of %d bytes: read with %v", at, flip, length, whole.Len(), err)
		}
	})
}
