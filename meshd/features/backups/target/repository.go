package target

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
)

// reserve is the space that nodes must leave in a folder, but at most a twentieth of its file system. Pruning needs some, and the
// manager's own state may be on the same disk.
const reserve = 1 << 30

var errNoRepository = errors.New("the target does not have it")

// repository is a repository in a target.
type repository struct {
	target
	path   string
	master key
}

// validPath reports whether a repository may have this path.
func validPath(path string) bool {
	const first = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	return path != "" && len(path) <= 255 && strings.Contains(first, path[:1]) && strings.Trim(path, first+"_.@+=%~-") == ""
}

// validID reports whether id is a hash.
func validID(id string) bool { return len(id) == 64 && strings.Trim(id, "0123456789abcdef") == "" }

// name returns where a file of the repository is in the target.
func (r repository) name(kind, id string) string {
	if kind == "data" {
		kind += "/" + id[:2]
	}
	return r.path + "/" + kind + "/" + id
}

// config returns the configuration file.
func (r repository) config(ctx context.Context) ([]byte, error) {
	file, err := filestore.Read(ctx, r.files, r.path+"/config", maxSmall)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoRepository
	}
	if _, ok := r.master.open(file); err == nil && !ok {
		err = errors.New("its configuration is damaged, or belongs to another target or path")
	}
	return file, err
}

// ensure returns the configuration file, and creates the repository if there is none.
func (r repository) ensure(ctx context.Context, password passwordKey) ([]byte, error) {
	config, err := r.config(ctx)
	if !errors.Is(err, errNoRepository) {
		return config, err
	}
	if config, err = r.master.config(); err != nil {
		return nil, err
	}
	file := password.file(r.master)
	if err := r.files.Put(ctx, r.name("keys", hash(file)), file); err != nil {
		return nil, err
	}
	return config, r.files.Put(ctx, r.path+"/config", config)
}

// names returns the files below a directory, sorted.
func (t target) names(ctx context.Context, dir string, limit int) (names []string, err error) {
	err = t.files.List(ctx, dir, limit, func(name string, _ int64) {
		if strings.HasPrefix(name, dir) {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return slices.Compact(names), err
}

// checkSpace returns ENOSPC if files of this size would use the reserve of a folder.
func (t target) checkSpace(size int64) error {
	var s unix.Statfs_t
	if t.S3 != nil || unix.Statfs(t.Folder, &s) != nil || s.Blocks == 0 { // some network file systems do not tell
		return nil
	}
	block := uint64(s.Bsize)
	if s.Bavail*block < uint64(size)+min(reserve, s.Blocks*block/20) || s.Ffree > 0 && s.Ffree < min(s.Files/20, reserve/maxSmall) {
		return fmt.Errorf("%s is almost full: %w", t.Folder, unix.ENOSPC)
	}
	return nil
}
