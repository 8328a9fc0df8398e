package restic

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestCacheKeepsNoOldSnapshots(t *testing.T) {
	for kind, stays := range map[string]bool{"snapshots": false, "index": true} {
		dir, old := t.TempDir(), time.Now().Add(-time.Hour)
		path := filepath.Join(dir, "cache", "repository", kind, "ab", "abcd")
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chtimes(path, old, old)); err != nil {
			t.Fatal(err)
		}
		w, err := openWorkspace(dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		w.close()
		if _, err := os.Stat(path); (err == nil) != stays {
			t.Errorf("%s: got error %v, want the file to stay: %t", kind, err, stays)
		}
	}
}
