package storage

import (
	"errors"
	"slices"
	"testing"

	"github.com/meshd/meshd/meshd/features/web/storage/message"
)

func TestReplica(t *testing.T) {
	r := newReplica()
	apply := func(u message.Update, want ...string) {
		t.Helper()
		changed, err := r.apply(u)
		slices.Sort(changed)
		if err != nil || !slices.Equal(changed, want) {
			t.Fatalf("changed: %q, %v; want %q", changed, err, want)
		}
	}
	a, b := message.File{Key: "a", Version: 5}, message.File{Key: "b", Version: 6}
	known := func(f message.File) message.File { f.Known = true; return f }
	apply(message.Update{All: true})
	apply(message.Update{All: true, Files: []message.File{a}})
	if _, ok := r.load("a"); ok {
		t.Error("an incomplete listing is visible")
	}
	apply(message.Update{All: true, Files: []message.File{b}, Index: 7}, "a", "b")
	if r.begin() != 7 {
		t.Error("the next listing repeats all values")
	}
	// While there was no stream, a was removed and c was added.
	apply(message.Update{All: true, Files: []message.File{known(b), {Key: "c", Version: 8}}, Index: 9}, "a", "c")
	apply(message.Update{Removed: []string{"c"}, Index: 10}, "c")

	// The managers lost b's last change, for example since a backup was restored.
	b.Version = 4
	if _, err := r.apply(message.Update{All: true, Files: []message.File{known(b)}, Index: 10}); !errors.Is(err, errMismatch) || r.begin() != 0 {
		t.Errorf("a file of another history: %v", err)
	}
	apply(message.Update{All: true, Files: []message.File{b}, Index: 10}, "b")
}
