// Package built finds the programs that make puts below build. It imports nothing of the product, so the tests of every package may use it.
package built

import (
	"os"
	"path/filepath"
)

// Path returns the absolute path of a file below build, which may not exist. Tests run in the directory of their package, so it searches
// upward from there for the module's root.
func Path(name string) string {
	root, _ := os.Getwd()
	for ; len(root) > 1; root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
	}
	return filepath.Join(root, "build", name)
}
