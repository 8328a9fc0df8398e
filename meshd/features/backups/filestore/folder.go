package filestore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/meshd/meshd/internal/durable"
)

// Folder is a local directory. It is never created, since a missing directory may mean that a file system is not mounted.
type Folder string

func (f Folder) path(name string) string { return filepath.Join(string(f), name) }

// Put implements Store.
func (f Folder) Put(ctx context.Context, name string, data []byte) error {
	_, err := patiently(ctx, f, hangTimeout, func() (any, error) {
		if err := f.makeDir(path.Dir(name)); err != nil {
			return nil, err
		}
		return nil, durable.WriteFile(f.path(name), data)
	})
	return err
}

// makeDir creates a directory below the folder durably.
func (f Folder) makeDir(name string) error {
	if _, err := os.Stat(f.path(name)); name == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := f.makeDir(path.Dir(name)); err != nil {
		return err
	}
	if err := os.Mkdir(f.path(name), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.SyncDir(f.path(path.Dir(name)))
}

// section is a part of an open file.
type section struct {
	io.Reader
	file *os.File
	size int64
}

// Close does not wait, because it may need the file server too.
func (s section) Close() error {
	go s.file.Close()
	return nil
}

// Get implements Store.
func (f Folder) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, int64, error) {
	part, err := patiently(ctx, f, stallTimeout, func() (section, error) {
		file, err := os.Open(f.path(name))
		if err != nil {
			return section{}, err
		}
		info, err := file.Stat()
		if err != nil {
			return section{}, errors.Join(err, file.Close())
		}
		size := max(info.Size()-offset, 0)
		if length > 0 {
			size = min(size, length)
		}
		return section{f.reader(ctx, io.NewSectionReader(file, offset, size), size), file, size}, nil
	})
	if err != nil {
		return nil, 0, err
	}
	return part, part.size, nil
}

// List implements Store.
func (f Folder) List(ctx context.Context, prefix string, limit int, found func(name string, size int64)) error {
	top, begin := path.Split(prefix)
	for dirs, n := []string{top}, 0; len(dirs) > 0; dirs = dirs[1:] {
		dir := dirs[0]
		infos, err := patiently(ctx, f, hangTimeout, func() ([]fs.FileInfo, error) { return f.readDir(dir) })
		if err != nil {
			return err
		}
		for _, info := range infos {
			switch {
			case info.IsDir() && isTree(prefix):
				dirs = append(dirs, dir+info.Name()+"/")
			case info.Mode().IsRegular() && strings.HasPrefix(info.Name(), begin):
				if n++; n > limit {
					return tooMany(limit)
				}
				found(dir+info.Name(), info.Size())
			}
		}
	}
	return nil
}

// readDir returns the entries of a directory, sorted by name. A missing directory below the folder is empty, as in an object store.
func (f Folder) readDir(name string) (infos []fs.FileInfo, err error) {
	entries, err := os.ReadDir(f.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(string(f))
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			infos = append(infos, info)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return infos, err
}

// Remove implements Store. It is durable, so that a power cut cannot bring back an index without the data that was removed after it.
func (f Folder) Remove(ctx context.Context, name string) error {
	_, err := patiently(ctx, f, hangTimeout, func() (any, error) {
		if err := os.Remove(f.path(name)); err != nil {
			return nil, err
		}
		return nil, durable.SyncDir(f.path(path.Dir(name)))
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
