package mirror

import (
	"bytes"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	// writeBehind is the number of bytes after which the disk starts on them, so that little is left for the sync.
	writeBehind = 8 << 20
	// Up to maxUnsynced files are synced singly, syncWorkers at a time. A sync of the file system would wait for other services' data too.
	maxUnsynced, syncWorkers = 256, 16
)

// output is the file that a Writer is changing. Its path is empty if there is none.
type output struct {
	path string
	kind uint32
	fd   int
	// size is that before the changes, and behind the number of bytes that the disk has not started on.
	size, behind int64
}

func (o *output) close() {
	if o.path != "" {
		unix.Close(o.fd)
	}
	*o = output{}
}

// open makes a file the output. It fails if the file has another type.
func (w *Writer) open(path string, kind uint32) error {
	if path != "" && w.out.path == path && w.out.kind == kind {
		return nil
	}
	w.out.close()
	dir, name, err := w.dirs.parent(path)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	handle, err := openHandle(dir, name, &st)
	if err != nil {
		return err
	}
	defer unix.Close(handle)
	flags := unix.O_PATH
	switch {
	case st.Mode&unix.S_IFMT != kind:
		return errors.New("the file has another type")
	case kind == unix.S_IFREG:
		flags = unix.O_WRONLY
	case kind == unix.S_IFDIR:
		flags = unix.O_RDONLY
	default:
		w.dirty.all = true // only open files can be synced singly
	}
	fd, err := openAt(unix.AT_FDCWD, pathOf(handle), flags)
	if err == nil {
		w.out = output{path: path, kind: kind, fd: fd, size: st.Size}
	}
	return err
}

// write writes to a regular file, at a multiple of pageSize. With sparse, pages of zeros become holes.
func (w *Writer) write(path string, b []byte, offset int64, sparse bool) error {
	err := w.open(path, unix.S_IFREG)
	for err == nil && len(b) > 0 {
		n, zero := len(b), false
		if sparse {
			n, zero = leadingPages(b)
		}
		if zero {
			err = w.punch(path, Extent{offset, int64(n)})
		} else {
			err = w.writeData(b[:n], offset)
		}
		b, offset = b[n:], offset+int64(n)
	}
	return err
}

var zeroPage [pageSize]byte

// leadingPages returns the length of the pages at the start of b that are all zero, or all not.
func leadingPages(b []byte) (n int, zero bool) {
	isZero := func(b []byte) bool { return bytes.HasPrefix(zeroPage[:], b[:min(len(b), pageSize)]) }
	for zero = isZero(b); n < len(b) && isZero(b[n:]) == zero; {
		n += pageSize
	}
	return min(n, len(b)), zero
}

func (w *Writer) writeData(b []byte, offset int64) error {
	if err := w.quota.take(int64(len(b))); err != nil {
		return err
	}
	for w.out.behind += int64(len(b)); len(b) > 0; {
		n, err := unix.Pwrite(w.out.fd, b, offset)
		if err != nil {
			return fmt.Errorf("write: %w", err)
		}
		b, offset = b[n:], offset+int64(n)
	}
	if w.out.behind >= writeBehind {
		w.out.behind = 0
		_ = unix.SyncFileRange(w.out.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE) // the sync reports errors
	}
	return nil
}

// punch makes a hole of at most chunkSize bytes in the data that a file had before.
func (w *Writer) punch(path string, e Extent) error {
	if err := w.open(path, unix.S_IFREG); err != nil || e.Offset >= w.out.size {
		return err
	}
	err := unix.Fallocate(w.out.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, e.Offset, e.Length)
	if errors.Is(err, unix.ENOTSUP) {
		return w.writeData(make([]byte, e.Length), e.Offset)
	}
	return err
}

// complete sets the size and the attributes of a file. It ends each change of a file or a directory.
func (w *Writer) complete(e *Entry) error {
	if err := w.quota.take(sizeOf(e.Xattrs)); err != nil {
		return err
	}
	if err := w.open(e.Path, e.kind()); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(w.out.fd, &st); err != nil {
		return err
	}
	if err := setAttributes(w.out.fd, &st, e, w.shift); err != nil {
		return err
	}
	fd := w.out.fd
	w.out = output{}
	return w.dirty.add(fd)
}

// unsynced holds the files that a power cut could still damage.
type unsynced struct {
	fds []int
	// all is set if there are others too.
	all bool
}

// add takes over an open file.
func (u *unsynced) add(fd int) error {
	if u.all = u.all || len(u.fds) == maxUnsynced; u.all {
		return unix.Close(fd)
	}
	u.fds = append(u.fds, fd)
	return nil
}

func (u *unsynced) sync(root int) error {
	var g errgroup.Group
	g.SetLimit(syncWorkers)
	if u.all {
		g.Go(func() error { return unix.Syncfs(root) })
	} else {
		for _, fd := range u.fds {
			g.Go(func() error { return unix.Fsync(fd) })
		}
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	return nil
}

func (u *unsynced) close() {
	for _, fd := range u.fds {
		unix.Close(fd)
	}
	u.fds = nil
}
