package target

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/backups/filestore"
)

const (
	// A lock is written again after renewLock, and anybody may remove it after staleLock. These are restic's times.
	renewLock, staleLock = 5 * time.Minute, 30 * time.Minute
	// maxLocks limits the locks of a repository, and maxLockScans how often they are read while they change.
	maxLocks, maxLockScans = 10000, 5
	// cleanUpTimeout limits the removal of a file that is not needed any more.
	cleanUpTimeout = 10 * time.Second
	// compressed is the first byte of a file that restic has compressed.
	compressed = 2
)

var errLockLost = errors.New("the lock of the repository was removed")

// holder is the content of a lock. In those of meshd, Username is the target's writer and Hostname ends with the grant's token.
type holder struct {
	Time      time.Time `json:"time"`
	Exclusive bool      `json:"exclusive"`
	Hostname  string    `json:"hostname"`
	Username  string    `json:"username"`
}

// lock keeps other clusters, and users of restic, from removing data that a grant relies on.
type lock struct {
	repository
	holder holder

	mu   sync.Mutex
	file string // empty unless it is held
}

// acquire takes the lock. It removes those that are stale, and those of this cluster whose holder is not alive.
func (l *lock) acquire(ctx context.Context, alive func(holder) bool) error {
	if err := l.renew(ctx); err != nil {
		return err
	}
	var err error
	for range maxLockScans { // a lock that vanishes may have been renewed under a name that the list lacks
		if err = l.scan(ctx, alive); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

// scan returns an error if another lock conflicts with this one, and fs.ErrNotExist if one has vanished or was removed.
func (l *lock) scan(ctx context.Context, alive func(holder) bool) (removed error) {
	names, err := l.names(ctx, l.path+"/locks/", maxLocks)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == l.file || !validID(name[len(l.path+"/locks/"):]) {
			continue
		}
		other, err := l.read(ctx, name)
		switch own := other.Username == l.writer; {
		case err != nil:
		case time.Since(other.Time) > staleLock || own && !alive(other):
			err, removed = l.files.Remove(ctx, name), fs.ErrNotExist
		case other.Exclusive || l.holder.Exclusive:
			err = fmt.Errorf("%.80q on %.80q has locked it, and the lock expires %v after that program has ended", other.Username, other.Hostname, staleLock)
		}
		if err != nil {
			return err
		}
	}
	return removed
}

// read returns the holder of a lock.
func (l *lock) read(ctx context.Context, name string) (h holder, err error) {
	file, err := filestore.Read(ctx, l.files, name, maxSmall)
	if err != nil {
		return h, err
	}
	data, ok := l.master.open(file)
	if !ok { // an interrupted upload, which counts as stale
		return h, nil
	}
	if len(data) > 0 && data[0] == compressed {
		decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxFile))
		if err != nil {
			return h, err
		}
		defer decoder.Close()
		if data, err = decoder.DecodeAll(data[1:], nil); err != nil {
			return h, err
		}
	}
	err = json.Unmarshal(data, &h)
	return h, err
}

// renew writes the lock with the present time. It returns errLockLost if the lock has not been held without a gap.
func (l *lock) renew(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.holder
	h.Time = time.Now()
	data := l.master.seal(h)
	old, next := l.file, l.name("locks", hash(data))
	err := l.files.Put(ctx, next, data)
	if err == nil && old != "" {
		err = l.exists(ctx)
	}
	if err != nil {
		old = next
	} else {
		l.file = next
	}
	if old != "" {
		_ = l.cleanUp(ctx, old) // the next grant tries again
	}
	return err
}

// held returns nil if nobody has removed the lock.
func (l *lock) held(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.exists(ctx)
}

func (l *lock) exists(ctx context.Context) error {
	_, err := filestore.Read(ctx, l.files, l.file, maxSmall)
	if errors.Is(err, fs.ErrNotExist) {
		return errLockLost
	}
	return err
}

// keep renews the lock until ctx ends or it is lost, and returns the reason.
func (l *lock) keep(ctx context.Context) error {
	for tick.Sleep(ctx, renewLock) {
		if err := l.renew(ctx); errors.Is(err, errLockLost) {
			return err
		}
	}
	return context.Cause(ctx)
}

// release removes the lock. If that fails, the next grant does it.
func (l *lock) release() {
	if l.file != "" {
		_ = l.cleanUp(context.Background(), l.file)
	}
}

// cleanUp removes a file, also if ctx has ended.
func (t target) cleanUp(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	return t.files.Remove(ctx, name)
}
