// Package durable writes files that survive a loss of power: the file system may forget a new name until its directory is synced.
//
// This package is internal to meshd. Other modules should not import it.
package durable

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
)

// WriteFile replaces a file that only its owner can read. After a crash, either the old or the new content is complete. The temporary
// file is in the same directory and not in /tmp, because it may contain keys.
func WriteFile(path string, data []byte) error {
	return Write(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Write is like WriteFile, but gets the content from a function. If that fails, the old file stays.
func Write(path string, write func(io.Writer) error) error {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, "."+filepath.Base(path))
	if err != nil {
		return err
	}
	if err = cmp.Or(write(f), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
		return err
	}
	return SyncDir(dir)
}

// SyncDir makes new, renamed and removed names in a directory durable.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" { // it cannot sync a directory that was opened for reading
		return nil
	}
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
