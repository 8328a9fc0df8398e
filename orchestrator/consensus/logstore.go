package consensus

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// The log file is a bbolt database with two buckets. Every release reads and writes this format, so it must not change.
const (
	// entryBucket maps each index, as eight bytes in big-endian order, to its raft.Log in MessagePack.
	entryBucket = "logs"
	// valueBucket has raft's term and vote.
	valueBucket = "conf"
)

// errNoValue is returned for a value that was never set. Raft recognizes it by its text.
var errNoValue = errors.New("not found")

// logStore is the file with raft's log and votes. It can be replaced by another file while raft uses it. Each write is one transaction,
// and is on disk when it returns. It implements raft.LogStore and valueStore.
type logStore struct {
	path    string
	msgpack codec.MsgpackHandle
	mu      sync.RWMutex // read-locked while db is in use, write-locked to replace it
	db      *bbolt.DB
}

// openLogStore opens or creates a log file. It panics if the file is damaged.
func openLogStore(path string) (*logStore, error) {
	var file *os.File
	defer func() {
		if p := recover(); p != nil {
			// bbolt does not unlock a damaged file, so the next attempt to open it would time out
			if file != nil {
				_ = unix.Flock(int(file.Fd()), unix.LOCK_UN)
			}
			panic(p) // handled by recoverPanics
		}
	}()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
		OpenFile: func(name string, flag int, mode os.FileMode) (f *os.File, err error) {
			file, err = os.OpenFile(name, flag, mode)
			return file, err
		},
	})
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, entriesErr := tx.CreateBucketIfNotExists([]byte(entryBucket))
		_, valuesErr := tx.CreateBucketIfNotExists([]byte(valueBucket))
		return errors.Join(entriesErr, valuesErr)
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &logStore{path: path, db: db}, nil
}

// view runs fn in a read-only transaction. Keys and values are valid only until fn returns.
func (s *logStore) view(bucket string, fn func(*bbolt.Bucket) error) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.db.View(func(tx *bbolt.Tx) error { return fn(tx.Bucket([]byte(bucket))) })
}

// update runs fn in a transaction, and commits it unless fn fails.
func (s *logStore) update(bucket string, fn func(*bbolt.Bucket) error) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.db.Update(func(tx *bbolt.Tx) error { return fn(tx.Bucket([]byte(bucket))) })
}

// replace moves the file of next to the path of the log and takes it over. After an error, the old file is still in use.
func (s *logStore) replace(next *logStore) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.Rename(next.path, s.path); err != nil {
		return err
	}
	old := s.db
	s.db = next.db
	_ = old.Close() // the file has been replaced, so nothing can be lost
	return nil
}

func (s *logStore) Close() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.db.Close()
}

func entryKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// FirstIndex implements raft.LogStore.
func (s *logStore) FirstIndex() (uint64, error) { return s.indexAt((*bbolt.Cursor).First) }

// LastIndex implements raft.LogStore.
func (s *logStore) LastIndex() (uint64, error) { return s.indexAt((*bbolt.Cursor).Last) }

// indexAt returns the index of the entry at one end of the log, or zero if the log is empty.
func (s *logStore) indexAt(end func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = s.view(entryBucket, func(b *bbolt.Bucket) error {
		if key, _ := end(b.Cursor()); key != nil {
			index = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return index, err
}

// GetLog implements raft.LogStore.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	return s.view(entryBucket, func(b *bbolt.Bucket) error {
		value := b.Get(entryKey(index))
		if value == nil {
			return raft.ErrLogNotFound
		}
		*l = raft.Log{} // the decoder would overwrite the old slices, which logCache may share
		return codec.NewDecoderBytes(value, &s.msgpack).Decode(l)
	})
}

// StoreLog implements raft.LogStore.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	return s.update(entryBucket, func(b *bbolt.Bucket) error {
		for _, l := range logs {
			var value []byte
			if err := codec.NewEncoderBytes(&value, &s.msgpack).Encode(l); err != nil {
				return fmt.Errorf("encode log entry %d: %w", l.Index, err)
			}
			if err := b.Put(entryKey(l.Index), value); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange implements raft.LogStore.
func (s *logStore) DeleteRange(first, last uint64) error {
	return s.update(entryBucket, func(b *bbolt.Bucket) error {
		var indexes []uint64 // a cursor can skip keys if its bucket changes
		c := b.Cursor()
		for key, _ := c.Seek(entryKey(first)); key != nil && binary.BigEndian.Uint64(key) <= last; key, _ = c.Next() {
			indexes = append(indexes, binary.BigEndian.Uint64(key))
		}
		for _, index := range indexes {
			if err := b.Delete(entryKey(index)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Set implements valueStore.
func (s *logStore) Set(key, value []byte) error {
	return s.update(valueBucket, func(b *bbolt.Bucket) error { return b.Put(key, value) })
}

// Get implements valueStore.
func (s *logStore) Get(key []byte) (value []byte, err error) {
	err = s.view(valueBucket, func(b *bbolt.Bucket) error {
		value = bytes.Clone(b.Get(key))
		if value == nil {
			return errNoValue
		}
		return nil
	})
	return value, err
}
