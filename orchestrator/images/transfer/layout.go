package transfer

import (
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"
)

// layout says how and where an engine stores images.
type layout struct {
	// containerd is false for the classic image store.
	containerd bool
	// dirs is the result of Dirs.
	dirs    []string
	content contentDirs
}

// Reset makes the Store ask for the engine's configuration again. Call it when the engine has restarted.
func (s *Store) Reset() { s.layout.Store(nil) }

func (s *Store) currentLayout(ctx context.Context) (*layout, error) {
	if l := s.layout.Load(); l != nil {
		return l, nil
	}
	res, err := s.cfg.Engine().Info(ctx, client.InfoOptions{})
	if err != nil {
		return nil, err
	}
	l := &layout{containerd: usesContainerd(res.Info), dirs: Dirs(res.Info), content: findContent(res.Info)}
	s.layout.Store(l)
	return l, nil
}

// blobs is a place that has layers and documents by their digests.
type blobs interface {
	open(digest.Digest) (r io.ReadSeekCloser, size int64, ok bool)
}

// contentDirs are the directories in which containerd may have a file for each blob. The classic store has only manifests there. The
// engine's API can only export whole images. A wrong directory does no harm, because receivers check each digest.
type contentDirs []string

func findContent(info system.Info) (dirs contentDirs) {
	for _, root := range containerdRoots(info) {
		dirs = append(dirs, filepath.Join(root, contentDir))
	}
	return append(dirs, filepath.Join(info.DockerRootDir, "content", "data")) // the classic store's own cache of manifests
}

func (c contentDirs) open(d digest.Digest) (io.ReadSeekCloser, int64, bool) {
	if d.Validate() != nil {
		return nil, 0, false
	}
	for _, dir := range c {
		path := filepath.Join(dir, "blobs", d.Algorithm().String(), d.Encoded())
		if info, err := os.Stat(path); err == nil {
			f, err := os.Open(path)
			return f, info.Size(), err == nil
		}
	}
	return nil, 0, false
}

// documentsIn returns the function with which resolve reads documents from a place, or else from saved.
func documentsIn(place blobs, saved [][]byte) func(digest.Digest) []byte {
	return func(d digest.Digest) []byte {
		r, _, ok := place.open(d)
		if !ok {
			return among(saved, d)
		}
		defer r.Close()
		data, _ := io.ReadAll(io.LimitReader(r, maxDocument)) // resolve checks the digest
		return data
	}
}

// firstOf returns the first of some blobs that a place has.
func firstOf(place blobs, digests ...digest.Digest) (Blob, bool) {
	for _, d := range digests {
		if r, size, ok := place.open(d); ok {
			r.Close()
			return Blob{d, size}, true
		}
	}
	return Blob{}, false
}
