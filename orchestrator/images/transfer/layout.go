package transfer

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"
)

// layout says how and where an engine stores images.
type layout struct {
	// containerd is false for the classic image store.
	containerd bool
	// root is the engine's data directory.
	root    string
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
	l := &layout{
		containerd: slices.Contains(res.Info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}),
		root:       res.Info.DockerRootDir, content: findContent(res.Info.DockerRootDir),
	}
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

// containerdRoot matches the setting in containerd's configuration file.
var containerdRoot = regexp.MustCompile(`(?m)^root\s*=\s*["']([^"']+)["']`)

func findContent(engineRoot string) contentDirs {
	const below = "io.containerd.content.v1.content"
	system := "/var/lib/containerd"
	config, _ := os.ReadFile("/etc/containerd/config.toml") // it is optional
	if m := containerdRoot.FindSubmatch(config); m != nil {
		system = string(m[1])
	}
	return slices.Compact(contentDirs{
		filepath.Join(engineRoot, "containerd", "daemon", below), // the engine has started containerd
		filepath.Join(engineRoot, "content", "data"),             // the classic store's own cache of manifests
		filepath.Join(filepath.Dir(engineRoot), "containerd", below),
		filepath.Join(system, below),
	})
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
