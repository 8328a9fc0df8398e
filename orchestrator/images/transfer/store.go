// Package transfer exports an image from one Docker Engine and imports it into another. Each engine may use the classic
// image store or the containerd image store. The caller provides the connection between the nodes.
//
// A reference with a digest identifies an image. The digest is that of the image's index or manifest, or that of its
// configuration if the classic image store has built it. The sender describes the image in an [Offer]. The receiver
// verifies the offer against the digest, requests the layers that it lacks, and writes its own archive for its engine.
// A sender can therefore neither change an image nor set a tag.
//
// The package uses archives because both image stores accept an archive that omits the layers they already have. A
// registry on loopback would be open to local users, and would need a second copy of each image.
//
// Senders read layers from containerd's files (dirs.go), because the engine's API exports only whole images. If meshd
// does not find these files, a node with the containerd store uses that API too, and fetches all layers. A node with
// the classic store then cannot send the images that it has pulled.
package transfer

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
)

// Engine is the part of Docker's client that a Store uses.
type Engine interface {
	Info(context.Context, client.InfoOptions) (client.SystemInfoResult, error)
	ImageList(context.Context, client.ImageListOptions) (client.ImageListResult, error)
	ImageInspect(context.Context, string, ...client.ImageInspectOption) (client.ImageInspectResult, error)
	ImageTag(context.Context, client.ImageTagOptions) (client.ImageTagResult, error)
	ImageRemove(context.Context, string, client.ImageRemoveOptions) (client.ImageRemoveResult, error)
	ImageSave(context.Context, []string, ...client.ImageSaveOption) (client.ImageSaveResult, error)
	ImageLoad(context.Context, io.Reader, ...client.ImageLoadOption) (client.ImageLoadResult, error)
}

// Config configures a Store.
type Config struct {
	// Engine returns the current client.
	Engine func() Engine
	// Dir holds manifests that the engine does not keep, and temporary files. It may be empty if the Store only exports.
	Dir string
	// Room returns an error if the disk of a directory cannot spare so many bytes. It is optional.
	Room func(dir string, bytes int64) error
}

// Store exports and imports the images of one engine. It is safe for concurrent use.
type Store struct {
	cfg    Config
	layout atomic.Pointer[layout]

	mu sync.Mutex
	// stacks caches the layers of the images in a classic store, by image ID. It is replaced, not changed.
	stacks map[string][]string
}

// New returns a Store. The engine does not have to be available yet.
func New(cfg Config) *Store {
	if cfg.Room == nil {
		cfg.Room = func(string, int64) error { return nil }
	}
	return &Store{cfg: cfg}
}

// Find returns a name by which the engine knows a pinned image, preferably ref itself. If there is none, the error has the class
// errdefs.ErrNotFound.
func (s *Store) Find(ctx context.Context, ref string) (string, error) {
	p, err := parsePin(ref)
	if err != nil {
		return "", err
	}
	for _, name := range []string{ref, p.alias(), p.digest.String()} {
		if _, err := s.cfg.Engine().ImageInspect(ctx, name); !errdefs.IsNotFound(err) {
			return name, err
		}
	}
	return "", notFound("No such image: %s", ref)
}

// Keep gives an image its Alias, so that it outlasts its other tags. It also returns an error if the image cannot be passed on.
func (s *Store) Keep(ctx context.Context, ref string) error {
	name, err := s.Find(ctx, ref)
	if err != nil {
		return err
	}
	p, _ := parsePin(ref) // Find has parsed it
	if _, err := s.cfg.Engine().ImageTag(ctx, client.ImageTagOptions{Source: name, Target: p.alias()}); err != nil {
		return err
	}
	return s.checkParts(ctx, p, name)
}
