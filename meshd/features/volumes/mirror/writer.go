package mirror

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Writer changes a tree that nobody else writes to. Whatever it is given, it changes nothing outside.
type Writer struct {
	shift Shift
	quota quota
	dirs  cursor
	out   output
	dirty unsynced

	// pending has the directories whose attributes Finish sets, because adding to a directory changes them.
	pending map[inode]Entry
	memory  budget
	buf     []byte
}

// NewWriter returns a Writer for a directory that exists.
func NewWriter(dir string, shift Shift) (*Writer, error) {
	root, err := openAt(unix.AT_FDCWD, dir, unix.O_DIRECTORY)
	if err != nil {
		return nil, at(dir, err)
	}
	return &Writer{
		shift: shift, quota: quota{root: root}, dirs: cursor{root: root}, pending: map[inode]Entry{}, memory: newBudget(),
	}, nil
}

// Close releases the open files. It does not sync them.
func (w *Writer) Close() error {
	w.out.close()
	w.dirty.close()
	w.dirs.leave(0)
	root := w.dirs.root
	w.dirs.root = -1
	return unix.Close(root)
}

// Add creates a file and its missing parents. It replaces what has the same path, unless both are directories. For a regular file, it reads
// Size bytes of content.
func (w *Writer) Add(e Entry, content io.Reader) error {
	w.dirty.all = true
	w.dirs.create = w.createParent
	err := w.create(&e)
	if err == nil && e.kind() == unix.S_IFREG {
		err = w.fill(&e, content)
	}
	switch {
	case err != nil, e.Link != "":
	case e.kind() == unix.S_IFDIR:
		err = w.postpone(e)
	default:
		err = w.complete(&e)
	}
	return at(e.Path, err)
}

// createParent creates a directory that belongs to the containers' root, whatever the umask.
func (w *Writer) createParent(dir int, name string) error {
	if err := w.quota.take(pageSize); err != nil {
		return err
	}
	if err := unix.Mkdirat(dir, name, 0o700); err != nil {
		return err
	}
	if w.shift != (Shift{}) {
		if err := unix.Fchownat(dir, name, int(w.shift.UID), int(w.shift.GID), unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return err
		}
	}
	return unix.Fchmodat(dir, name, 0o755, 0)
}

func (w *Writer) fill(e *Entry, content io.Reader) error {
	if w.buf == nil {
		w.buf = make([]byte, chunkSize)
	}
	for offset := int64(0); offset < e.Size; offset += chunkSize {
		b := w.buf[:min(chunkSize, e.Size-offset)]
		if err := readFull(content, b); err != nil {
			return err
		}
		if err := w.write(e.Path, b, offset, e.Sparse); err != nil {
			return err
		}
	}
	return nil
}

func (w *Writer) postpone(e Entry) error {
	st, err := w.stat(e.Path)
	if err != nil {
		return err
	}
	w.pending[inodeOf(&st)] = e
	return w.memory.take(2*nodeCost + int64(len(e.Path)) + sizeOf(e.Xattrs))
}

func (w *Writer) stat(path string) (st unix.Stat_t, err error) {
	dir, name, err := w.dirs.parent(path)
	if err == nil {
		err = unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	}
	return st, err
}

// Finish sets the attributes of the directories, and returns when everything is on the disk.
func (w *Writer) Finish() error {
	w.dirs.create = nil
	for id, e := range w.pending {
		st, err := w.stat(e.Path)
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
			continue // a later entry has replaced a parent
		}
		if err == nil && inodeOf(&st) == id && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			err = w.complete(&e)
		}
		if err != nil {
			return at(e.Path, err)
		}
	}
	return at(".", w.dirty.sync(w.dirs.root))
}

// create makes an empty file without attributes. It replaces what has the same path, unless both are directories.
func (w *Writer) create(e *Entry) error {
	w.out.close()
	if e.Path == "." && e.kind() != unix.S_IFDIR {
		return errors.New("the root of a volume must be a directory")
	}
	if err := w.quota.take(pageSize); err != nil {
		return err
	}
	dir, name, err := w.dirs.parent(e.Path)
	if err != nil {
		return err
	}
	if err = w.createAt(dir, name, e); errors.Is(err, unix.EEXIST) {
		if err = w.remove(e.Path); err == nil {
			err = w.createAt(dir, name, e)
		}
	}
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	return nil
}

func (w *Writer) createAt(dir int, name string, e *Entry) error {
	if e.Link != "" {
		return w.link(dir, name, e)
	}
	switch e.kind() {
	case unix.S_IFREG:
		fd, err := openAt(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
		if err == nil {
			w.out = output{path: e.Path, kind: unix.S_IFREG, fd: fd}
		}
		return err
	case unix.S_IFDIR:
		if st, err := w.stat(e.Path); err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			return nil
		}
		return unix.Mkdirat(dir, name, 0o700)
	case unix.S_IFLNK:
		return unix.Symlinkat(e.Target, dir, name)
	case unix.S_IFCHR, unix.S_IFBLK, unix.S_IFIFO, unix.S_IFSOCK:
		return unix.Mknodat(dir, name, e.kind(), int(e.Device))
	}
	return fmt.Errorf("unknown file type %#o", e.kind())
}

// link makes a hard link, unless it exists.
func (w *Writer) link(dir int, name string, e *Entry) error {
	other := cursor{root: w.dirs.root}
	defer other.leave(0)
	var first unix.Stat_t
	firstDir, firstName, err := other.parent(e.Link)
	if err == nil {
		err = unix.Fstatat(firstDir, firstName, &first, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err != nil {
		return fmt.Errorf("hard link to %w", at(e.Link, err))
	}
	if st, err := w.stat(e.Path); err == nil && inodeOf(&st) == inodeOf(&first) {
		return nil
	}
	w.dirty.all = true
	return unix.Linkat(firstDir, firstName, dir, name, 0)
}

// remove removes a file or a tree.
func (w *Writer) remove(path string) error {
	w.out.close()
	dir, name, err := w.dirs.parent(path)
	if err != nil {
		return err
	}
	err = os.RemoveAll(pathOf(dir) + "/" + name)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("remove: %w", failed.Err) // its path is not quoted
	}
	return err
}

// rename gives a file another name in its directory.
func (w *Writer) rename(path, to string) error {
	w.out.close()
	dir, name, err := w.dirs.parent(path)
	if err != nil {
		return err
	}
	if !validName(to) {
		return errPath
	}
	return unix.Renameat(dir, name, dir, to)
}

// cursor keeps the directories of the last path open. The last name of that path is never among them, so it can be replaced.
type cursor struct {
	root  int
	names []string
	fds   []int
	// create makes a missing directory, if it is set.
	create func(dir int, name string) error
}

// parent returns the directory and the last name of a path. The directory stays open until another one is asked for.
func (c *cursor) parent(path string) (dir int, name string, err error) {
	names, err := split(path)
	if len(names) == 0 {
		return c.root, ".", err
	}
	dir, last := c.root, len(names)-1
	for depth, name := range names[:last] {
		if depth == len(c.names) || c.names[depth] != name {
			c.leave(depth)
			if err := c.enter(dir, name); err != nil {
				return -1, "", err
			}
		}
		dir = c.fds[depth]
	}
	c.leave(last)
	return dir, names[last], nil
}

func (c *cursor) enter(dir int, name string) error {
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_NOFOLLOW
	fd, err := openAt(dir, name, flags)
	if errors.Is(err, unix.ENOENT) && c.create != nil {
		if err = c.create(dir, name); err == nil {
			fd, err = openAt(dir, name, flags)
		}
	}
	if err == nil {
		c.names, c.fds = append(c.names, name), append(c.fds, fd)
	}
	return err
}

// leave closes the directories below a depth.
func (c *cursor) leave(depth int) {
	for _, fd := range c.fds[depth:] {
		unix.Close(fd)
	}
	c.names, c.fds = slices.Delete(c.names, depth, len(c.names)), c.fds[:depth]
}
