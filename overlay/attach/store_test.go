package attach

import (
	"errors"
	"strconv"
	"testing"
	"time"
)

// Containers that start together must not wait for the disk one after the other, and each must be in the file
// before the engine continues.
func TestChangesShareWrites(t *testing.T) {
	dir := t.TempDir()
	s, err := openStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	const changes = 10
	writes, disk, write := 0, make(chan struct{}), s.write
	s.write = func(text []byte) error {
		writes++
		<-disk
		return write(text)
	}
	returned := make(chan error, changes)
	for i := range changes {
		go func() { returned <- s.change(func(s *saved) { s.Endpoints[strconv.Itoa(i)] = endpoint{} }) }()
	}
	begun := func() uint64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.changes
	}
	for deadline := time.Now().Add(time.Minute); begun() < changes; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d changes have begun", begun(), changes)
		}
	}
	if len(returned) > 0 {
		t.Errorf("%d changes returned before the file was written", len(returned))
	}
	close(disk)
	for range changes {
		if err := <-returned; err != nil {
			t.Error(err)
		}
	}
	if writes > 2 {
		t.Errorf("%d changes took %d writes, want at most 2", changes, writes)
	}
	after, err := openStore(dir)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(after.saved.Endpoints); n != changes {
		t.Errorf("the file has %d of %d changes", n, changes)
	}
}

func TestFailedWrite(t *testing.T) {
	s, err := openStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	full, write := errors.New("disk full"), s.write
	s.write = func([]byte) error { return full }
	if err := s.change(func(s *saved) { s.Endpoints["a"] = endpoint{} }); !errors.Is(err, full) {
		t.Errorf("error %v", err)
	}
	s.write = write
	if err := s.change(func(*saved) {}); err != nil {
		t.Errorf("after the disk has space again: %v", err)
	}
}
