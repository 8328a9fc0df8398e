// Package restictest provides restic for tests.
//
// This package is internal to meshd. Other modules should not import it.
package restictest

import (
	"os"
	"testing"

	"github.com/meshd/meshd/orchestrator/volumes/backups/restic"
	"github.com/meshd/meshd/test/support/built"
)

// Program returns the restic that `make restic` builds, or skips the test.
func Program(t testing.TB) restic.Program {
	t.Helper()
	path := built.Path("restic/restic")
	if _, err := os.Stat(path); err != nil {
		t.Skip("no restic: make restic")
	}
	return restic.Program{Path: path, Dir: t.TempDir()}
}
