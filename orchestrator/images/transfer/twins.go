package transfer

import (
	"context"
	"sync"

	"github.com/moby/go-archive/compression"
	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// containerd does not download a layer that it has unpacked for another image, even if that image has it in another compression, as after
// "docker import". The engine then runs the new image, but cannot export it (https://github.com/containerd/containerd/issues/8973). The
// other image's blob is the layer's twin. Both are the same when they are decompressed, and receivers accept that form.

// withTwin returns a function for Export.recoverLayer, which passes the twin of a layer to use. It lists the images only if it is called.
func (s *Store) withTwin(ctx context.Context, l *layout, use func(twin Blob) (Blob, error)) func(digest.Digest) (Blob, bool, error) {
	list := sync.OnceValues(func() (map[digest.Digest]Blob, error) { return s.storedLayers(ctx, l) })
	return func(diffID digest.Digest) (Blob, bool, error) {
		layers, err := list()
		twin, ok := layers[diffID]
		if !ok {
			return Blob{}, false, err
		}
		b, err := use(twin)
		return b, err == nil, err
	}
}

// storedLayers returns the layers for which containerd has a blob, by the digests of their uncompressed forms.
func (s *Store) storedLayers(ctx context.Context, l *layout) (map[digest.Digest]Blob, error) {
	layers := map[digest.Digest]Blob{}
	if !l.containerd {
		return layers, nil
	}
	list, err := s.cfg.Engine().ImageList(ctx, client.ImageListOptions{All: true})
	for _, listed := range list.Items {
		var img *image
		unreadable := tryVariants(bestPlatform(), func(p oci.Platform) (err error) {
			img, err = resolve(digest.Digest(listed.ID), p, documentsIn(l.content, nil))
			return err
		})
		if unreadable != nil {
			continue
		}
		for i, diffID := range img.diffIDs {
			if b, ok := firstOf(l.content, img.forms(i)...); ok {
				layers[diffID] = b
			}
		}
	}
	return layers, err
}

// decompress adds the uncompressed form of a stored layer to e.
func (s *Store) decompress(ctx context.Context, e *Export, layer Blob) (Blob, error) {
	packed, _, ok := e.content.open(layer.Digest)
	if !ok {
		return Blob{}, notFound("the engine has removed the blob %s", layer.Digest)
	}
	defer packed.Close()
	plain, err := compression.DecompressStream(packed)
	if err != nil {
		return Blob{}, err
	}
	defer plain.Close()
	return s.add(ctx, e, plain)
}
