package consensus

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/meshd/meshd/internal/durable"
)

// Damaged data must be detected before raft uses it. Raft falls back to an older snapshot if it
// cannot read the newest, and bbolt falls back to an older transaction if the newest meta page is
// damaged. Both would lose acknowledged writes. In other cases they panic.

// repairHint tells the user how to replace a damaged file.
const repairHint = "if the other managers have no quorum, restore the directory from a backup; if they have one, remove this manager, " +
	"which erases its copy of the swarm (docker swarm leave --force here, docker node rm there), and let it join again"

// damagedError returns an error that names the damaged file and the way to repair it.
func damagedError(path string, err error) error {
	return fmt.Errorf("consensus: %s is damaged: %w; %s", path, err, repairHint)
}

// errUnreadable is returned for damaged pages of bbolt. Most of them make it panic.
var errUnreadable = errors.New("unreadable data")

// recoverPanics runs fn and returns panics as errors, including faults in memory-mapped pages.
func recoverPanics(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", errUnreadable, r)
		}
	}()
	return fn()
}

// readPages reads all keys of a bbolt file, and panics at most kinds of damage. When bbolt opens a file for writing, it reads the same pages
// in a goroutine of its own, where recoverPanics has no effect.
func readPages(path string) error {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: lockTimeout})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(key, _ []byte) error {
				if found, _ := b.Cursor().Seek(key); !bytes.Equal(found, key) { // a search also reads the keys in branch pages
					return fmt.Errorf("%w: keys are out of order", errUnreadable)
				}
				return nil
			})
		})
	})
}

// A bbolt file starts with two meta pages. Commits write them alternately.
const (
	boltMagic      = 0xED0CDAED
	boltMetaOffset = 16 // after the page header
	boltMetaSummed = 56 // number of bytes covered by the checksum, which follows them
)

// checkMeta checks both meta pages of a bbolt file. A crash cannot damage them, because each fits
// in one sector and is written atomically.
func checkMeta(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() == 0 { // bbolt initializes empty files
		return err
	}
	for page := range 2 {
		raw := make([]byte, boltMetaSummed+8)
		at := int64(page*os.Getpagesize() + boltMetaOffset)
		if _, err := f.ReadAt(raw, at); err != nil {
			return damagedError(path, fmt.Errorf("meta page %d: %w", page, unexpectedEOF(err)))
		}
		sum := fnv.New64a()
		sum.Write(raw[:boltMetaSummed]) // never fails (hash.Hash)
		if binary.NativeEndian.Uint32(raw) != boltMagic || binary.NativeEndian.Uint64(raw[boltMetaSummed:]) != sum.Sum64() {
			return damagedError(path, fmt.Errorf("meta page %d has a wrong checksum", page))
		}
	}
	return nil
}

// tmpSuffix marks a snapshot that is being written or removed.
const tmpSuffix = ".tmp"

// checkSnapshots removes snapshots that were being written or removed during a crash. It checks
// the metadata of the others, and reads the newest one, which raft is about to restore.
func checkSnapshots(dir string, s raft.SnapshotStore) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	list, err := s.List()
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		err := checkSnapshotMeta(path)
		switch {
		case strings.HasSuffix(e.Name(), tmpSuffix),
			// raft removes the metadata of an old snapshot first
			errors.Is(err, fs.ErrNotExist) && len(list) > 0 && snapshotIndex(e.Name()) < list[0].Index:
			err = os.RemoveAll(path)
		}
		if err != nil {
			return err
		}
	}
	if len(list) == 0 {
		return nil
	}
	_, r, err := s.Open(list[0].ID)
	if err == nil {
		_, err = io.Copy(io.Discard, r)
		err = errors.Join(err, r.Close())
	}
	if err != nil {
		return damagedError(filepath.Join(dir, list[0].ID, "state.bin"), err)
	}
	return nil
}

// snapshotIndex returns the log index in the name of a snapshot's directory (term-index-time).
func snapshotIndex(name string) (index uint64) {
	var term uint64
	if _, err := fmt.Sscanf(name, "%d-%d-", &term, &index); err != nil {
		return math.MaxUint64
	}
	return index
}

// checkSnapshotMeta reads the metadata of a snapshot. Raft ignores snapshots without valid
// metadata.
func checkSnapshotMeta(snapshot string) error {
	path := filepath.Join(snapshot, "meta.json")
	var m raft.SnapshotMeta
	err := durable.ReadJSON(path, &m)
	if err == nil && snapshotIndex(filepath.Base(snapshot)) != m.Index {
		err = fmt.Errorf("it belongs to log index %d", m.Index)
	}
	if err != nil {
		return damagedError(path, err)
	}
	return nil
}
