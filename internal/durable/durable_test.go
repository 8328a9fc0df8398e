package durable

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFileReplacesWithoutLeftovers(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "key")
	if err := os.WriteFile(path, []byte("a longer old content"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Replace(path, []byte("another long content"), 0o400); err != nil {
		t.Fatal(err)
	}
	if info, _ := os.Stat(path); info.Mode()&0o200 == 0 {
		t.Errorf("mode %v after Replace, want that of the old file", info.Mode())
	}
	if err := WriteFile(path, []byte("new")); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	info, statErr := os.Stat(path)
	entries, dirErr := os.ReadDir(dir)
	if err != nil || statErr != nil || dirErr != nil || string(got) != "new" || info.Mode().Perm() != 0o600 || len(entries) != 1 {
		t.Errorf("%q, mode %v, %d files; %v, %v, %v; want new, 0600 and one file", got, info.Mode(), len(entries), err, statErr, dirErr)
	}
	if err := WriteFile(filepath.Join(dir, "missing", "key"), nil); err == nil {
		t.Error("no error for a directory that does not exist")
	}
}
