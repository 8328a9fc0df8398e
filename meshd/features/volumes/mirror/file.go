package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"golang.org/x/sys/unix"
)

// leaseRetry is the pause between attempts to open a file on which a program such as Samba has a lease. The kernel revokes it after 45 s.
const leaseRetry = 20 * time.Millisecond

// File is a file during a walk. It is valid until its visit ends. Only regular files have content, under their first name.
type File struct {
	Entry
	stat unix.Stat_t
	// handle refers to the file, and fd reads it once it is open.
	handle, fd int
	// links has the first paths of the walk's files that have several.
	links map[inode]string
}

func (f *File) close() {
	unix.Close(f.handle)
	if f.fd >= 0 {
		unix.Close(f.fd)
	}
}

// open opens a regular file or a directory, unless it is open.
func (f *File) open(ctx context.Context) error {
	for flags := unix.O_NONBLOCK | unix.O_NOATIME; f.fd < 0; {
		switch fd, err := openAt(unix.AT_FDCWD, pathOf(f.handle), flags); {
		case err == nil:
			f.fd = fd
		case errors.Is(err, unix.EPERM) && flags&unix.O_NOATIME != 0:
			flags &^= unix.O_NOATIME
		case errors.Is(err, unix.EWOULDBLOCK):
			select {
			case <-time.After(leaseRetry):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		default:
			return at(f.Path, fmt.Errorf("open: %w", err))
		}
	}
	return nil
}

// openData opens a regular file and looks for holes. That, or reading on XFS, also waits for a write that has set the times but not ended.
func (f *File) openData(ctx context.Context) error {
	if f.kind() != unix.S_IFREG || f.fd >= 0 {
		return nil
	}
	if err := f.open(ctx); err != nil {
		return err
	}
	hole, err := unix.Seek(f.fd, 0, unix.SEEK_HOLE)
	f.Sparse = err == nil && hole < f.Size
	return nil
}

// load completes the Entry, and makes the content readable.
func (f *File) load(ctx context.Context, shift Shift) error {
	if err := f.openData(ctx); err != nil {
		return err
	}
	return f.describe(shift)
}

func (f *File) describe(shift Shift) (err error) {
	f.UID, f.GID = toContainer(f.stat.Uid, shift.UID), toContainer(f.stat.Gid, shift.GID)
	if f.kind() == unix.S_IFLNK {
		buf := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(f.handle, "", buf)
		if err != nil {
			return at(f.Path, fmt.Errorf("read link: %w", err))
		}
		f.Target = string(buf[:n])
	}
	fd := f.fd
	if fd < 0 {
		fd = f.handle
	}
	f.Xattrs, err = readXattrs(fd, shift)
	return at(f.Path, err)
}

// ReadAt implements io.ReaderAt for exactly Size bytes. If the file has shrunk, the rest are zeros.
func (f *File) ReadAt(b []byte, offset int64) (int, error) {
	want := int(max(0, min(int64(len(b)), f.Size-offset)))
	for done := 0; done < want; {
		switch n, err := unix.Pread(f.fd, b[done:want], offset+int64(done)); {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return done, at(f.Path, fmt.Errorf("read: %w", err))
		case n == 0:
			clear(b[done:want])
			done = want
		default:
			done += n
		}
	}
	if want < len(b) {
		return want, io.EOF
	}
	return want, nil
}

// Extent is a range of bytes in a file.
type Extent struct{ Offset, Length int64 }

func (e Extent) end() int64 { return e.Offset + e.Length }

// Extents returns the ranges that are not holes, in order. What the file system cannot tell counts as data.
func (f *File) Extents() iter.Seq[Extent] {
	return func(yield func(Extent) bool) {
		for e := f.dataFrom(0); e.Length > 0 && yield(e); {
			e = f.dataFrom(e.end())
		}
	}
}

// dataFrom returns the next range of data, which is empty at the end.
func (f *File) dataFrom(offset int64) Extent {
	rest := Extent{offset, f.Size - offset}
	if !f.Sparse {
		return rest
	}
	start, err := unix.Seek(f.fd, offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) || err == nil && start >= f.Size {
		return Extent{}
	} else if err != nil {
		return rest
	}
	end, err := unix.Seek(f.fd, start, unix.SEEK_HOLE)
	if errors.Is(err, unix.ENXIO) {
		return Extent{}
	} else if err != nil {
		return rest
	}
	return Extent{start, max(1, min(end, f.Size)-start)} // it may just have become a hole
}

// dataSize returns the size without holes. The number of blocks does not tell, because the file system may compress.
func (f *File) dataSize(ctx context.Context) (n int64, err error) {
	if f.kind() != unix.S_IFREG {
		return 0, nil
	}
	if f.stat.Blocks*512 >= f.Size {
		return f.Size, nil
	}
	if err := f.openData(ctx); err != nil {
		return 0, err
	}
	for e := range f.Extents() {
		n += e.Length
	}
	return n, nil
}

// Changed reports whether the size or the times of the file have changed since its visit began.
func (f *File) Changed() bool {
	var now unix.Stat_t
	return unix.Fstat(f.handle, &now) != nil || versionOf(&now) != versionOf(&f.stat)
}

// version tells states of a file apart. Programs can restore mtime, but not ctime.
type version struct {
	inode        inode
	size         int64
	mtime, ctime unix.Timespec
}

func versionOf(st *unix.Stat_t) version { return version{inodeOf(st), st.Size, st.Mtim, st.Ctim} }
