package certs

import (
	"os"
	"path/filepath"

	"github.com/meshd/meshd/internal/durable"
)

// writeFile replaces a file in a directory that only its owner can read.
func writeFile(dir, name string, data []byte) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), data)
}

// removeTemporary removes the temporary files of interrupted calls of writeFile, because
// they may contain keys. It is called before a file is first read. It ignores errors, since
// they should not prevent a start.
func removeTemporary(dir, name string) {
	left, _ := filepath.Glob(filepath.Join(dir, "."+name+"[0-9]*")) // only fails for invalid patterns
	for _, path := range left {
		_ = os.Remove(path)
	}
}
