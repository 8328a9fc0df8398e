// Package durable replaces files atomically, so that readers see either the old or the new content.
//
// The functions differ in what survives a power failure:
//
//   - After [WriteFile], the file has the new content.
//   - After [Replace], it has either the old or the new content.
//   - After [ReplaceUnsynced], it may have neither.
package durable

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
)

// WriteFile replaces a file that only its owner can read, and syncs the file and its directory.
func WriteFile(path string, data []byte) error {
	return Write(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// WriteJSON is like WriteFile, but writes v as JSON.
func WriteJSON(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return WriteFile(path, data)
}

// ReadJSON decodes a file into v. The error for a missing file matches fs.ErrNotExist.
func ReadJSON(path string, v any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

// Write is like WriteFile, but gets the content from a function. If that fails, the old file stays.
func Write(path string, write func(io.Writer) error) error {
	if err := replace(path, 0o600, func(f *os.File) error { return write(f) }); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Replace replaces a file and syncs it, but not its directory. An existing file keeps its mode.
func Replace(path string, data []byte, mode os.FileMode) error {
	return replace(path, mode, func(f *os.File) (err error) {
		if old, statErr := os.Lstat(path); statErr == nil && old.Mode().IsRegular() {
			err = f.Chmod(old.Mode().Perm())
		}
		if err == nil {
			_, err = f.Write(data)
		}
		return err
	})
}

// ReplaceUnsynced replaces a file that only its owner can read, without waiting for the disk. Calls for one path must not overlap.
func ReplaceUnsynced(path string, data []byte) error {
	temporary := path + ".new"
	return commit(temporary, path, os.WriteFile(temporary, data, 0o600))
}

// replace has its temporary file in the same directory and not in /tmp, because it may contain keys.
func replace(path string, mode os.FileMode, write func(*os.File) error) error {
	f, err := os.OpenFile(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+rand.Text()[:10]), os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	return commit(f.Name(), path, cmp.Or(write(f), f.Sync(), f.Close()))
}

// commit renames a temporary file to path. If err is set or that fails, it removes the file.
func commit(temporary, path string, err error) error {
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		os.Remove(temporary)
	}
	return err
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
