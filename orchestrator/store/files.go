package store

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// File is a small value with a path as its key. The certificates, keys and accounts for HTTP entry are stored as files.
type File struct {
	Key string
	// Version is the raft index of the last change.
	Version  uint64
	Modified time.Time
	size     int
	value    func() ([]byte, error)
}

// Value returns the content of the file. The caller may modify it.
func (f File) Value() ([]byte, error) { return f.value() }

// Size returns the size of the value in bytes.
func (f File) Size() int { return f.size }

// file is the object that contains a File.
type file struct {
	swarm.Meta
	Path  string
	Value []byte
	// Modified is set if the value is older than the object, because it was migrated.
	Modified time.Time `json:",omitzero"`
}

// Kind implements Object.
func (*file) Kind() Kind { return KindFile }

// Key implements Object.
func (o *file) Key() string       { return o.Path }
func (o *file) meta() *swarm.Meta { return &o.Meta }
func (o *file) clone() Object     { c := *o; return &c }

// MaxFileKey is the maximum length of a file's key.
const MaxFileKey = 512

// ErrFileKey is returned for a key that no file can have.
var ErrFileKey = errors.New("a key must be a relative path of printable ASCII characters without spaces")

// fileUsage describes all files.
type fileUsage struct {
	// changed is the index of the last change, or that of the snapshot if there was none since.
	changed uint64
	count   int
	bytes   int64
}

// FileOf returns the file that an object contains. ok is false for all other objects. A commit may remove one object of a
// file and create another. Then the file remains.
func FileOf(o Object) (f File, ok bool) {
	stored, ok := o.(*file)
	if !ok {
		return oldFileOf(o)
	}
	f = File{Key: stored.Path, Version: stored.Version.Index, Modified: stored.Modified, size: len(stored.Value)}
	f.value = func() ([]byte, error) { return bytes.Clone(stored.Value), nil }
	if f.Modified.IsZero() {
		f.Modified = stored.UpdatedAt
	}
	return f, true
}

// File returns a file. ok is false if there is none with this key.
func (v *View) File(key string) (f File, ok bool) {
	f, ok = FileOf(v.lookup(KindFile, key))
	// Both forms exist if a manager has written the file before it learned that the level had risen.
	if old, found := oldFileOf(v.oldFile(key)); found && (!ok || old.Version > f.Version) {
		return old, true
	}
	return f, ok
}

// Files returns all files, in any order.
func (v *View) Files() []File {
	rows := fileTable.in(v).unscoped().rows
	out := make([]File, 0, v.files.count)
	for key := range rows {
		f, _ := v.File(key)
		out = append(out, f)
	}
	for _, s := range v.oldFiles() {
		if f, ok := oldFileOf(s); ok && rows[f.Key] == nil {
			out = append(out, f)
		}
	}
	return out
}

// FileUsage returns the number of files and the size of their values in bytes.
func (v *View) FileUsage() (files int, bytes int64) {
	v.reads.add(KindFile, wholeTable, "")
	return v.files.count, v.files.bytes
}

// FilesChanged returns the index of the last change of a file. After a restart it may be higher, but a watcher
// gets all later changes in any case.
func (v *View) FilesChanged() uint64 { return v.files.changed }

// PutFile creates or replaces a file. It does nothing if the file has this value already.
func (t *Tx) PutFile(key string, value []byte) error {
	if !ValidFileKey(key) {
		return fmt.Errorf("key %.100q: %w", key, ErrFileKey)
	}
	if f, ok := t.File(key); ok {
		if have, err := f.Value(); err == nil && bytes.Equal(have, value) {
			return nil
		}
	}
	t.putFile(&file{Path: key, Value: bytes.Clone(value)})
	return nil
}

func (t *Tx) putFile(f *file) {
	if old := t.oldFile(f.Path); old != nil {
		t.Remove(old)
	}
	t.Save(f)
}

// RemoveFile removes a file if there is one with this key.
func (t *Tx) RemoveFile(key string) {
	for _, o := range []Object{t.lookup(KindFile, key), t.oldFile(key)} {
		if o != nil {
			t.Remove(o)
		}
	}
}

// ValidFileKey reports whether a file can have this key.
func ValidFileKey(key string) bool {
	printable := strings.IndexFunc(key, func(r rune) bool { return r <= ' ' || r > '~' }) < 0
	return printable && len(key) <= MaxFileKey && key != "." && !strings.HasPrefix(key, "..") && !path.IsAbs(key) && path.Clean(key) == key
}

// noteFile updates the usage of all files after a change. old is nil for a new object, and next for a removed one.
func (v *View) noteFile(index uint64, old, next Object) {
	if f, ok := FileOf(old); ok {
		v.files = fileUsage{index, v.files.count - 1, v.files.bytes - int64(f.size)}
	}
	if f, ok := FileOf(next); ok {
		v.files = fileUsage{index, v.files.count + 1, v.files.bytes + int64(f.size)}
	}
}
