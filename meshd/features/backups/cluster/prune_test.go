package cluster

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
)

// Two days with a backup every five minutes do not displace the week's history, at once or later.
func TestFloodedHistory(t *testing.T) {
	b, now := Schedule{ID: "a", Every: 6 * time.Hour, Keep: 28}, time.Now()
	var names []string
	for age := 10 * 24 * time.Hour; age >= 0; age -= retryAfter {
		if age < 48*time.Hour || age%b.Every == 0 {
			names = append(names, fileName(b.ID, now.Add(-age)))
		}
	}
	for range 2 * b.Keep {
		gone := surplus(names, b, now)
		names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(gone, name) })
		var want []string
		for i := b.Keep - 1; i >= 0; i-- {
			want = append(want, fileName(b.ID, now.Add(-time.Duration(i)*b.Every)))
		}
		if !slices.Equal(names, want) {
			t.Fatalf("kept %q, want %q", names, want)
		}
		now = now.Add(b.Every)
		names = append(names, fileName(b.ID, now))
	}
}

// heldFolder is a folder with a file that cannot be removed.
type heldFolder struct {
	filestore.Folder
	held string
}

func (f heldFolder) Remove(ctx context.Context, name string) error {
	if name == f.held {
		return fs.ErrPermission
	}
	return f.Folder.Remove(ctx, name)
}

// A locked file, a long outage and a file from the future do not change which other files stay.
func TestPrune(t *testing.T) {
	dir, now := filestore.Folder(t.TempDir()), time.Now()
	var names []string
	for year := -3; year <= 1; year++ {
		name := fileName("a", now.AddDate(year, 0, 0))
		names = append(names, name)
		must(t, dir.Put(t.Context(), name, nil))
	}
	err := prune(t.Context(), heldFolder{dir, names[0]}, Schedule{ID: "a", Every: time.Hour, Keep: 2}, now)
	left, _ := list(t.Context(), dir, "")
	if want := slices.Delete(names, 1, 2); !errors.Is(err, fs.ErrPermission) || !slices.Equal(left, want) {
		t.Errorf("left are %q (%v), want %q and an error", left, err, want)
	}
}

// No name in a listing causes the removal of the backup that was just written.
func FuzzSurplus(f *testing.F) {
	now := time.Unix(1e9, 9e8)
	written := fileName("a", now)
	f.Add(written)
	f.Add("meshd-a-20010909T014640.5Z.backup")
	f.Add(fileName("a", now.Add(time.Hour)))
	f.Fuzz(func(t *testing.T, name string) {
		if slices.Contains(surplus([]string{written, name}, Schedule{ID: "a", Every: time.Hour, Keep: 1}, now), written) {
			t.Errorf("%q displaces the new backup", name)
		}
	})
}
