// Package restictest provides restic for tests.
package restictest

import (
	"testing"

	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/test/support/need"
)

// Program returns the restic that `make restic` builds, or skips the test.
func Program(t testing.TB) restic.Program {
	t.Helper()
	path := need.Tool(t, "restic/restic")
	return restic.Program{Path: path, Dir: t.TempDir()}
}
