package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
)

// newLogSuffix marks an incomplete copy of the log.
const newLogSuffix = ".new"

// Maximum size of one step of a copy.
const (
	copyEntries = 256
	copyBytes   = 1 << 20
)

// Reencrypt replaces log, votes and snapshots on disk with copies that are encrypted with the
// vault's newest data key. When it returns nil, no data that was encrypted before the call is
// left. Raft keeps running: the log is copied to a second file, and raft only waits for the last
// few entries and a rename. After a crash or an error, all data can still be read with the
// vault's old and new keys.
func (n *Node) Reencrypt(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	if !n.spawn(func() { done <- n.disk.reencrypt(ctx, n.transport) }) {
		return errStopped()
	}
	select {
	case err := <-done:
		return err
	case <-n.stop:
		cancel()
		return errors.Join(errStopped(), <-done)
	}
}

func (d *disk) reencrypt(ctx context.Context, t raft.Transport) error {
	err := d.checkSpace()
	if err == nil {
		err = d.reencryptLog(ctx)
	}
	if err == nil {
		err = d.snapshots.reencrypt(ctx, t)
	}
	if err != nil {
		return fmt.Errorf("consensus: reencrypt %s: %w", filepath.Dir(d.path), err)
	}
	return nil
}

// checkSpace returns an error if the copy could fill the disk, because this manager would then be
// unable to write.
func (d *disk) checkSpace() error {
	var need uint64
	files, err := filepath.Glob(filepath.Join(d.snapshots.dir, "*", "state.bin"))
	for _, path := range append(files, d.path) {
		if info, err := os.Stat(path); err == nil {
			need += uint64(info.Size())
		}
	}
	var fs unix.Statfs_t
	if err == nil {
		err = unix.Statfs(d.path, &fs)
	}
	if free := fs.Bavail * uint64(fs.Bsize); err == nil && free < need {
		err = fmt.Errorf("%d bytes free, up to %d needed: %w", free, need, unix.ENOSPC)
	}
	return err
}

// reencryptLog copies the log to a new file that replaces the old one. Data in free pages of the
// old file is not copied.
func (d *disk) reencryptLog(ctx context.Context) error {
	path := d.path + newLogSuffix
	next, err := openLogStore(path)
	if err != nil {
		return err
	}
	copied, err := d.copyLog(ctx, next)
	if err == nil {
		err = d.copyStable(next) // repeated in replaceLog; writing it here keeps raft's wait short, because it rarely changes
	}
	if err == nil {
		err = d.write(func() error { return d.replaceLog(next, copied) })
	}
	if err != nil {
		return errors.Join(err, next.Close(), os.Remove(path))
	}
	return d.write(func() error { return nil }) // syncs the directory
}

// copyLog copies entries until only a few are missing. It returns the index up to which both
// files are equal.
func (d *disk) copyLog(ctx context.Context, next *logStore) (copied uint64, err error) {
	d.resetUnchanged()
	for {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		first, err := d.file.FirstIndex()
		if err != nil {
			return 0, err
		}
		last, err := d.file.LastIndex()
		if err != nil {
			return 0, err
		}
		from := max(first, copied+1)
		if last < from+copyEntries/8 {
			return copied, nil
		}
		to, err := d.copyEntries(next, from, min(last, from+copyEntries-1))
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) { // raft has deleted it
			return 0, err
		}
		copied = min(max(copied, to), d.resetUnchanged())
	}
}

// recordChange records that entries from first on are stored or deleted. The caller holds
// d.writes.
func (d *disk) recordChange(first uint64) { d.unchanged = min(d.unchanged, previousIndex(first)) }

// resetUnchanged returns an index below all entries that were stored or deleted since the last
// call.
func (d *disk) resetUnchanged() uint64 {
	d.writes.Lock()
	defer d.writes.Unlock()
	unchanged := d.unchanged
	d.unchanged = math.MaxUint64
	return unchanged
}

// previousIndex returns i-1, or zero if i is zero.
func previousIndex(i uint64) uint64 { return max(i, 1) - 1 }

// copyEntries copies entries from first to last, or fewer if they are large. It returns the index
// of the last copied entry.
func (d *disk) copyEntries(next *logStore, first, last uint64) (copied uint64, err error) {
	log := &sealedLogs{LogStore: d.file, disk: d}
	var logs []*raft.Log
	for i, size := first, 0; i <= last && size < copyBytes; i++ {
		l := &raft.Log{}
		if err := log.GetLog(i, l); err != nil {
			return 0, err
		}
		size += len(l.Data) + len(l.Extensions)
		logs = append(logs, l)
	}
	if len(logs) == 0 {
		return last, nil
	}
	sealed, err := sealLogs(d.aead, logs)
	if err != nil {
		return 0, err
	}
	return logs[len(logs)-1].Index, next.StoreLogs(sealed)
}

// replaceLog copies the remaining changes to next and replaces the log with it. The caller holds
// d.writes.
func (d *disk) replaceLog(next *logStore, copied uint64) error {
	first, err := d.file.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.file.LastIndex()
	if err != nil {
		return err
	}
	for copied = max(min(copied, d.unchanged), previousIndex(first)); copied < last; {
		if copied, err = d.copyEntries(next, copied+1, last); err != nil {
			return err
		}
	}
	if err = trim(next, first, last); err == nil {
		err = d.copyStable(next)
	}
	if err != nil {
		return err
	}
	d.onStep("log copied")
	if err := d.file.replace(next); err != nil {
		return err
	}
	d.unsynced = true
	d.onStep("log replaced")
	return nil
}

// trim deletes entries from the copy that raft has deleted from the log since they were copied.
func trim(next *logStore, first, last uint64) error {
	begin, err := next.FirstIndex()
	if err == nil && begin < first {
		err = next.DeleteRange(begin, first-1)
	}
	if err != nil {
		return err
	}
	end, err := next.LastIndex()
	if err == nil && end > last {
		err = next.DeleteRange(last+1, end)
	}
	if err != nil {
		return err
	}
	if begin, err = next.FirstIndex(); err == nil {
		end, err = next.LastIndex()
	}
	if err == nil && (begin != first || end != last) {
		err = fmt.Errorf("copy of the log contains entries %d to %d, want %d to %d", begin, end, first, last)
	}
	return err
}

// copyStable copies those of raft's values that next does not have yet.
func (d *disk) copyStable(next *logStore) error {
	copies := &stableStore{values: next, disk: d}
	for _, name := range stableKeys() {
		key := []byte(name)
		value, err := d.stable.Get(key)
		if errors.Is(err, errNoValue) {
			continue
		}
		if err != nil {
			return err
		}
		if have, err := copies.Get(key); err == nil && bytes.Equal(have, value) {
			continue
		}
		if err := sealStable(d.aead, next, key, value); err != nil {
			return err
		}
	}
	return nil
}

// syncReplaced syncs the directory after the log file was replaced. Nothing is written until it
// succeeds, because the old file could reappear after a power loss, without the new data.
func (d *disk) syncReplaced() error {
	if !d.unsynced {
		return nil
	}
	err := durable.SyncDir(filepath.Dir(d.path))
	d.unsynced = err != nil
	return err
}

// reencrypt replaces all snapshots with one copy of the newest. Raft cannot create snapshots in
// the meantime.
func (s *sealedSnapshots) reencrypt(ctx context.Context, t raft.Transport) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	list, err := s.files.List()
	if err != nil {
		return err
	}
	kept := ""
	if len(list) > 0 {
		if kept, err = s.copySnapshot(ctx, list[0].ID, t); err != nil {
			return err
		}
		s.disk.onStep("snapshot copied")
	}
	return s.removeOthers(kept)
}

func (s *sealedSnapshots) copySnapshot(ctx context.Context, id string, t raft.Transport) (string, error) {
	m, r, err := s.Open(id)
	if err != nil {
		return "", err
	}
	defer r.Close()
	sink, err := s.create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, t)
	if err != nil {
		return "", err
	}
	if _, err := io.Copy(sink, contextReader{ctx, r}); err != nil {
		return "", errors.Join(err, sink.Cancel())
	}
	return sink.ID(), sink.Close()
}

// removeOthers removes all snapshots except one. It first renames each to a temporary name,
// because a crash may leave it incomplete.
func (s *sealedSnapshots) removeOthers(id string) error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == id {
			continue
		}
		path := filepath.Join(s.dir, e.Name())
		if filepath.Ext(path) != tmpSuffix {
			if err := os.Rename(path, path+tmpSuffix); err != nil {
				return err
			}
			path += tmpSuffix
			s.disk.onStep("snapshot renamed")
		}
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return durable.SyncDir(s.dir)
}

// contextReader returns an error when its context ends.
type contextReader struct {
	ctx context.Context
	io.Reader
}

// Read implements io.Reader.
func (r contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}
