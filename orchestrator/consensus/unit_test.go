package consensus

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestSealedSnapshotRoundTrip(t *testing.T) {
	vault, err := certs.OpenVault(t.TempDir(), nil, true)
	noError(t, err)
	for _, size := range []int{0, 1, chunkSize - 1, chunkSize, chunkSize + 1, 3 * chunkSize, 3*chunkSize + 7} {
		want := make([]byte, size)
		for i := range want {
			want[i] = byte(rand.Int())
		}
		var file bytes.Buffer
		w, err := newSealWriter(vault.AEAD(), &file)
		noError(t, err)
		for rest := want; len(rest) > 0; { // in writes of different sizes
			n := min(len(rest), 40000)
			_, err := w.Write(rest[:n])
			noError(t, err)
			rest = rest[n:]
		}
		noError(t, w.finish())
		read := func(sealed []byte) ([]byte, error) {
			return io.ReadAll(newSealReader(vault.AEAD(), io.NopCloser(bytes.NewReader(sealed))))
		}
		got, err := read(file.Bytes())
		noError(t, err)
		if !bytes.Equal(got, want) {
			t.Fatalf("size %d: read other data", size)
		}
		if n := plainSize(int64(file.Len())); n != int64(size) {
			t.Errorf("plain size of %d is computed as %d", size, n)
		}
		for _, cut := range []int{1, snapshotTag, chunkSize + snapshotTag} {
			if cut <= file.Len() {
				if _, err := read(file.Bytes()[:file.Len()-cut]); err == nil {
					t.Errorf("size %d: truncation by %d bytes was not detected", size, cut)
				}
			}
		}
		broken := bytes.Clone(file.Bytes())
		broken[len(broken)/2] ^= 1
		if _, err := read(broken); err == nil {
			t.Errorf("size %d: a changed bit was not detected", size)
		}
	}
}

func TestSealedLogs(t *testing.T) {
	vault, err := certs.OpenVault(t.TempDir(), nil, true)
	noError(t, err)
	below := raft.NewInmemStore()
	s := &sealedLogs{LogStore: below, disk: &disk{aead: vault.AEAD(), writes: newMutex()}}
	in := &raft.Log{Index: 3, Term: 2, Type: raft.LogCommand, Data: []byte(marker), Extensions: []byte("x")}
	noError(t, s.StoreLog(in))
	if string(in.Data) != marker {
		t.Error("storing changed the caller's entry")
	}
	var raw, out raft.Log
	noError(t, below.GetLog(3, &raw))
	if bytes.Contains(raw.Data, []byte(marker)) {
		t.Error("the entry is stored in plaintext")
	}
	noError(t, s.GetLog(3, &out))
	if string(out.Data) != marker || string(out.Extensions) != "x" {
		t.Errorf("read %q, %q", out.Data, out.Extensions)
	}
	raw.Index = 4 // as if the entry had been moved
	noError(t, below.StoreLog(&raw))
	if err := s.GetLog(4, &out); err == nil {
		t.Error("a moved entry was accepted")
	}
}

func TestMissingKeyIsNotReplaced(t *testing.T) {
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, logFile), nil, 0o600))
	if _, err := openDisk(Config{Dir: dir}, nil, nil); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), dir) {
		t.Errorf("a missing key: %v", err)
	}
}

func TestProposalAppliesOnce(t *testing.T) {
	f := newStoppedFSM()
	batch, err := createConfig("once").Encode()
	noError(t, err)
	id, err := newProposalID()
	noError(t, err)
	first := f.Apply(&raft.Log{Index: 5, Data: encodeEntry(id, batch)}).(outcome)
	again := f.Apply(&raft.Log{Index: 6, Data: encodeEntry(id, batch)}).(outcome)
	if first != again || first.Code != "" || count(f.store) != 1 {
		t.Errorf("first %+v, again %+v", first, again)
	}
	// Recent proposals are part of the snapshot.
	g := newStoppedFSM()
	noError(t, g.Restore(io.NopCloser(bytes.NewReader(persisted(t, f)))))
	if got := g.Apply(&raft.Log{Index: 7, Data: encodeEntry(id, batch)}).(outcome); got != first || count(g.store) != 1 {
		t.Errorf("after a restore: %+v", got)
	}
}

func TestRecentProposalsAreLimited(t *testing.T) {
	r := newRecent()
	id := func(i int) proposalID { return proposalID{byte(i), byte(i >> 8)} }
	for i := range maxRecent + 10 {
		r.add(id(i), outcome{Index: uint64(i)})
	}
	list := r.list()
	if len(list) != maxRecent || len(r.byID) != maxRecent || list[0].Outcome.Index != 10 || list[maxRecent-1].Outcome.Index != maxRecent+9 {
		t.Errorf("%d proposals, first %+v", len(list), list[0])
	}
}

func TestInvalidEntryHaltsReplica(t *testing.T) {
	stop := make(chan struct{})
	told := make(chan error, 2)
	f := newFSM(store.New(), func(err error) { told <- err }, stop)
	done := make(chan struct{})
	go func() {
		f.Apply(&raft.Log{Index: 1, Data: []byte("garbage")})
		f.Apply(&raft.Log{Index: 2, Data: []byte("garbage")})
		close(done)
	}()
	if err := <-told; !strings.Contains(err.Error(), "log entry 1") {
		t.Error(err)
	}
	select {
	case <-done:
		t.Error("the replica continued")
	case <-time.After(20 * time.Millisecond):
	}
	close(stop)
	<-done
	if len(told) != 0 {
		t.Error("Fatal was called twice")
	}
	if err := f.Restore(io.NopCloser(strings.NewReader("{}\n"))); err == nil {
		t.Error("a snapshot of an unknown format was restored")
	}
}

// TestRestQuorum removes one manager while some of the others do not answer.
func TestRestQuorum(t *testing.T) {
	for _, tc := range []struct {
		others, silent int
		want           bool
	}{
		{0, 0, false}, {1, 0, true}, {1, 1, false}, {2, 0, true}, {2, 1, false}, {3, 1, true}, {3, 2, false}, {4, 1, true}, {4, 2, false}, {6, 2, true}, {6, 3, false},
	} {
		if got := (Rest{Voters: tc.others, Silent: make([]string, tc.silent)}).Quorum(); got != tc.want {
			t.Errorf("%d others, %d of them silent: %v", tc.others, tc.silent, got)
		}
	}
}
