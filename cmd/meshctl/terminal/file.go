package terminal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/internal/durable"
)

// WriteFile writes a file that only its owner can read, and replaces an existing one when the new one is complete. "-" is standard output.
func WriteFile(stdout io.Writer, name string, write func(io.Writer) error) error {
	if name == "-" {
		return write(stdout)
	}
	if real, err := filepath.EvalSymlinks(name); err == nil && real != filepath.Clean(name) {
		f, err := openExisting(name)
		if err != nil {
			return err
		}
		f.Close()
		name = real
	}
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		if info.IsDir() {
			return fmt.Errorf("%s is a directory: name a file", name)
		}
		f, err := openExisting(name) // a pipe or device, which must not be replaced
		if err != nil {
			return err
		}
		return errors.Join(write(f), f.Close())
	}
	return durable.Write(name, write)
}

// openExisting opens a file for writing. The kernel refuses links and pipes of other users in shared
// directories such as /tmp (fs.protected_symlinks and fs.protected_fifos in proc_sys_fs(5)), but pipes
// only if the file may be created.
func openExisting(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
}
