package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// inode identifies a file on this machine.
type inode struct{ device, number uint64 }

func inodeOf(st *unix.Stat_t) inode { return inode{st.Dev, st.Ino} }

// Walk calls visit for the root and all that is below it, sorted by name and parents first. It skips files that vanish. Whatever happens to
// the tree meanwhile, it reads nothing outside.
func Walk(ctx context.Context, dir string, shift Shift, visit func(*File) error) error {
	return walk(ctx, dir, func(f *File) error {
		if err := f.load(ctx, shift); err != nil {
			return err
		}
		return visit(f)
	})
}

// Stat describes the root of a tree.
func Stat(dir string, shift Shift) (Entry, error) {
	root, err := openRoot(dir)
	if err != nil {
		return Entry{}, err
	}
	defer root.close()
	err = root.describe(shift)
	return root.Entry, err
}

// walk is Walk without loading the files.
func walk(ctx context.Context, dir string, visit func(*File) error) error {
	root, err := openRoot(dir)
	if err != nil {
		return err
	}
	defer root.close()
	var descend func(*File) error
	descend = func(f *File) error {
		if err := visit(f); err != nil || f.kind() != unix.S_IFDIR {
			return err
		}
		names, err := f.names(ctx)
		for i := 0; err == nil && i < len(names); i++ {
			_, err = f.withChild(ctx, names[i], descend)
		}
		return err
	}
	return descend(root)
}

// openRoot follows symbolic links, because dir is the administrator's choice.
func openRoot(dir string) (*File, error) {
	if dir == "" {
		return nil, errors.New("the volume has no directory")
	}
	f, err := newFile(unix.AT_FDCWD, dir+"/.", ".", map[inode]string{})
	return f, at(dir, err)
}

// newFile gets a handle for a file, and fills in what stat tells about it, except for the owner.
func newFile(dir int, name, path string, links map[inode]string) (f *File, err error) {
	if err := checkLength(path); err != nil {
		return nil, err
	}
	f = &File{fd: -1, links: links}
	if f.handle, err = openHandle(dir, name, &f.stat); err != nil {
		return nil, err
	}
	f.Entry = Entry{Path: path, Mode: f.stat.Mode, Mtime: time.Unix(f.stat.Mtim.Unix()), Atime: time.Unix(f.stat.Atim.Unix())}
	switch f.kind() {
	case unix.S_IFDIR:
		return f, nil
	case unix.S_IFREG:
		f.Size = f.stat.Size
	case unix.S_IFCHR, unix.S_IFBLK:
		f.Device = f.stat.Rdev
	}
	if id := inodeOf(&f.stat); f.stat.Nlink > 1 {
		if f.Link = links[id]; f.Link == "" {
			links[id] = path
		}
	}
	return f, nil
}

// withChild calls visit for a name in a directory, unless it has vanished.
func (f *File) withChild(ctx context.Context, name string, visit func(*File) error) (found bool, err error) {
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	path := join(f.Path, name)
	child, err := newFile(f.handle, name, path, f.links)
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	} else if err != nil {
		return false, at(path, err)
	}
	defer child.close()
	return true, visit(child)
}

// names returns the sorted names in a directory. It can be called once.
func (f *File) names(ctx context.Context) (names []string, err error) {
	if err := f.open(ctx); err != nil {
		return nil, err
	}
	for buf := make([]byte, 2*pageSize); ctx.Err() == nil; {
		switch n, err := unix.Getdents(f.fd, buf); {
		case errors.Is(err, unix.EINTR):
		case n == 0, errors.Is(err, unix.ENOENT) && f.Path != ".": // the directory was removed
			slices.Sort(names)
			return slices.Compact(names), nil // a name that is created again can show twice
		case err != nil:
			return nil, at(f.Path, fmt.Errorf("list: %w", err))
		default:
			_, _, names = unix.ParseDirent(buf[:n], -1, names)
		}
	}
	return nil, context.Cause(ctx)
}
