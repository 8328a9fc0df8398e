// Package restictest provides restic for tests.
//
// This package is internal to meshd. Other modules should not import it.
package restictest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshd/meshd/orchestrator/volumes/backups/restic"
)

// Program returns the restic that `make restic` builds, or skips the test.
func Program(t testing.TB) restic.Program {
	t.Helper()
	for dir, _ := os.Getwd(); len(dir) > 1; dir = filepath.Dir(dir) {
		path := filepath.Join(dir, "build/restic/restic")
		if _, err := os.Stat(path); err == nil {
			return restic.Program{Path: path, Dir: t.TempDir()}
		}
	}
	t.Skip("no restic: make restic")
	return restic.Program{}
}
