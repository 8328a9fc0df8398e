package consensus

import (
	"cmp"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/certs"
)

// logFile contains raft's log and votes.
const logFile = "raft.db"

const (
	// cachedLogs is the number of entries that are kept in memory for followers and Barrier.
	cachedLogs = 512
	// lockTimeout is how long to wait if another process has the log open.
	lockTimeout = 3 * time.Second
)

// disk holds everything that raft stores.
type disk struct {
	path      string // path of the log file
	file      *logStore
	aead      cipher.AEAD
	logs      raft.LogStore
	stable    *stableStore
	snapshots *sealedSnapshots
	status    diskStatus
	// stop ends the waits of insist. If it is nil, errors are returned.
	stop <-chan struct{}

	// writes is held from the encryption of a value until it is stored, so that data encrypted
	// with an old key cannot reach a reencrypted log.
	writes mutex
	// bytesSinceSnapshot counts the bytes of stored entries. At snapshotBytes, snapshotNeeded is
	// signalled.
	bytesSinceSnapshot, snapshotBytes int
	snapshotNeeded                    chan struct{}
	// unchanged is an index below all entries that were stored or deleted since the last
	// resetUnchanged.
	unchanged uint64
	// highest is the highest index that the log has had since it was opened.
	highest uint64
	// reserve is Config.Reserve, and short is set while it cannot be allocated.
	reserve int64
	short   bool
	// unsynced is set after the log file was replaced, until the directory is synced.
	unsynced bool
	sim      Simulation
	onStep   func(step string) // Config.onStep, or a function that does nothing
}

// openDisk opens and checks raft's data. Closing stop ends waits for a disk that is not writable.
// If stop is nil, write errors are returned.
func openDisk(cfg Config, logger hclog.Logger, stop <-chan struct{}) (*disk, error) {
	dir := cfg.Dir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}
	vault, err := cfg.vault()
	if err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}
	d := &disk{
		path: filepath.Join(dir, logFile), aead: vault.AEAD(), writes: newMutex(), sim: cfg.Simulation, onStep: cfg.onStep,
		snapshotBytes: cmp.Or(cfg.snapshotBytes, snapshotBytes), snapshotNeeded: make(chan struct{}, 1), reserve: cfg.Reserve, stop: stop,
	}
	if d.onStep == nil {
		d.onStep = func(string) {}
	}
	if err := os.Remove(d.path + newLogSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("consensus: remove incomplete copy of the log: %w", err)
	}
	d.status.path, d.status.log, d.status.changed = d.path, cfg.Logger, make(chan struct{}, 1)
	if err := d.openLog(cfg); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, keepSnapshots, logger)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("consensus: open snapshots: %w", err), d.Close())
	}
	d.snapshots = &sealedSnapshots{files: files, dir: filepath.Join(dir, "snapshots"), disk: d, writing: newMutex()}
	err = checkSnapshots(d.snapshots.dir, d.snapshots)
	if err == nil {
		err = d.checkLog()
	}
	if err == nil {
		d.highest, err = d.logs.LastIndex()
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// openLog opens the file with log and votes.
func (d *disk) openLog(cfg Config) error {
	if err := checkMeta(d.path); err != nil {
		return err
	}
	err := recoverPanics(func() (err error) {
		if err := readPages(d.path); err != nil {
			return err
		}
		d.file, err = openLogStore(d.path)
		return err
	})
	if errors.Is(err, errUnreadable) {
		return damagedError(d.path, err)
	}
	if err != nil {
		return fmt.Errorf("consensus: open %s: %w", d.path, err)
	}
	d.stable = &stableStore{values: d.file, disk: d}
	sealed := &sealedLogs{LogStore: d.file, disk: d}
	if cfg.wrapLogs != nil {
		sealed.LogStore = cfg.wrapLogs(d.file)
	}
	d.logs = &logCache{LogStore: sealed}
	if err := recoverPanics(d.stable.check); err != nil {
		return errors.Join(err, d.Close())
	}
	return nil
}

// vault returns the configured vault, or the one in Dir. A new vault is created only if there is
// no log yet, because a new key could not decrypt it.
func (c Config) vault() (*certs.Vault, error) {
	if c.Vault != nil {
		return c.Vault, nil
	}
	_, err := os.Stat(filepath.Join(c.Dir, logFile))
	return certs.OpenVault(c.Dir, nil, errors.Is(err, os.ErrNotExist))
}

func (d *disk) Close() error { return d.file.Close() }

// write runs fn while no other write is in progress.
func (d *disk) write(fn func() error) error {
	d.writes.Lock()
	defer d.writes.Unlock()
	defer d.status.measure(time.Now())
	defer d.status.watch()()
	if err := cmp.Or(d.sim.beforeWrite(), d.syncReplaced()); err != nil {
		return err
	}
	defer d.keepReserve()
	return fn()
}

// sealedLogs encrypts the data and extensions of entries. Index, term and type stay readable for
// the store below and are authenticated.
type sealedLogs struct {
	raft.LogStore
	disk *disk
}

// Encrypted fields of an entry, for the additional authenticated data.
const (
	fieldData = iota
	fieldExtensions
)

func logAAD(l *raft.Log, field byte) []byte {
	aad := binary.BigEndian.AppendUint64(nil, l.Index)
	aad = binary.BigEndian.AppendUint64(aad, l.Term)
	return append(aad, byte(l.Type), field)
}

// StoreLog implements raft.LogStore.
func (s *sealedLogs) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. Raft does not undo two things if it fails: it has deleted the entries that these replace but still
// counts them, and it uses a configuration that it could not store. So those writes wait until the disk is writable.
func (s *sealedLogs) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	d := s.disk
	store := func() error {
		d.recordChange(logs[0].Index)
		out, err := sealLogs(d.aead, logs)
		if err != nil {
			return err
		}
		if err := s.LogStore.StoreLogs(out); err != nil {
			return err
		}
		d.highest = max(d.highest, logs[len(logs)-1].Index)
		d.countBytes(logs)
		return nil
	}
	if logs[0].Index <= d.highest || logs[0].Type == raft.LogConfiguration {
		return d.insist(store)
	}
	return d.status.record(d.write(store))
}

// DeleteRange implements raft.LogStore.
func (s *sealedLogs) DeleteRange(first, last uint64) error {
	return s.disk.write(func() error {
		s.disk.recordChange(first)
		return s.LogStore.DeleteRange(first, last)
	})
}

// GetLog implements raft.LogStore.
func (s *sealedLogs) GetLog(index uint64, l *raft.Log) error {
	if err := s.LogStore.GetLog(index, l); err != nil {
		return err
	}
	if l.Index != index {
		return fmt.Errorf("consensus: log index %d contains entry %d", index, l.Index)
	}
	return openLog(s.disk.aead, l)
}

// sealLogs returns encrypted copies of entries.
func sealLogs(aead cipher.AEAD, logs []*raft.Log) ([]*raft.Log, error) {
	out := make([]*raft.Log, len(logs))
	for i, l := range logs {
		c := *l
		var err error
		if c.Data, err = certs.Seal(aead, l.Data, logAAD(l, fieldData)); err != nil {
			return nil, err
		}
		if len(l.Extensions) > 0 {
			if c.Extensions, err = certs.Seal(aead, l.Extensions, logAAD(l, fieldExtensions)); err != nil {
				return nil, err
			}
		}
		out[i] = &c
	}
	return out, nil
}

// openLog decrypts an entry in place.
func openLog(aead cipher.AEAD, l *raft.Log) error {
	var err error
	if l.Data, err = certs.Unseal(aead, l.Data, logAAD(l, fieldData)); err != nil {
		return fmt.Errorf("consensus: log entry %d: %w", l.Index, err)
	}
	if len(l.Extensions) > 0 {
		if l.Extensions, err = certs.Unseal(aead, l.Extensions, logAAD(l, fieldExtensions)); err != nil {
			return fmt.Errorf("consensus: log entry %d: %w", l.Index, err)
		}
	}
	return nil
}
