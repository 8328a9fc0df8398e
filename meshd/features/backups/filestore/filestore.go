// Package filestore reads and writes the files of backups, in a folder or in an object store.
//
// It uses neither the profiles in ~/.aws nor the roles of cloud instances.
package filestore

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/meshd/meshd/orchestrator/store"
)

// Store holds files. Their names are relative paths with slashes, which the caller has validated.
type Store interface {
	// Put writes a file atomically and durably. It replaces a file with the same name.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns up to length bytes from offset, or the whole file if both are zero. size is their number, or -1 if it is unknown.
	// The error for a missing file is fs.ErrNotExist.
	Get(ctx context.Context, name string, offset, length int64) (body io.ReadCloser, size int64, err error)
	// List calls found for the files that begin with prefix, and for all files below if it ends with a slash. It fails after limit
	// files, because a server that keeps returning the same page could exhaust the memory of each successive leader.
	List(ctx context.Context, prefix string, limit int, found func(name string, size int64)) error
	// Remove removes a file. It returns nil if there is none.
	Remove(ctx context.Context, name string) error
}

// Open returns the bucket s3, or the folder dir if that is nil.
func Open(dir string, s3 *store.ObjectStore) Store {
	if s3 != nil {
		return Bucket(*s3)
	}
	return Folder(dir)
}

// Read returns the beginning of a file, up to limit bytes.
func Read(ctx context.Context, s Store, name string, limit int64) ([]byte, error) {
	body, _, err := s.Get(ctx, name, 0, 0)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, limit))
}

func isTree(prefix string) bool { return strings.HasSuffix(prefix, "/") }

func tooMany(limit int) error { return fmt.Errorf("it lists more than %d files", limit) }
