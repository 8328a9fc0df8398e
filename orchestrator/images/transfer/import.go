package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/jsonstream"
	"github.com/moby/moby/client"
	"github.com/opencontainers/go-digest"
)

var (
	// ErrIncomplete means that an import without some layers has failed. The engine may have lost them since Missing. Repeat the import
	// with all layers.
	ErrIncomplete = errors.New("the engine cannot complete the image from the layers that it has")
	// ErrCorrupt means that the content of a layer does not have its digest.
	ErrCorrupt = invalid("the content does not match the digest")
)

// Missing checks an offer, and returns the layers that the engine needs from it.
func (s *Store) Missing(ctx context.Context, ref string, offer Offer) ([]Blob, error) {
	a, err := s.newArchive(ctx, ref, offer)
	if err != nil {
		return nil, err
	}
	shared := 0
	if !a.layout.containerd {
		if shared, err = s.sharedBase(ctx, a.image.diffIDs); err != nil {
			return nil, err
		}
	}
	var missing []Blob
	for i, b := range offer.Layers {
		if _, stored := a.stored(i); i >= shared && !stored && !slices.Contains(missing, b) {
			missing = append(missing, b)
		}
	}
	return missing, nil
}

// sharedBase returns how many of the lowest layers a classic store has. It can use a layer only on top of the same lower ones.
func (s *Store) sharedBase(ctx context.Context, diffIDs []digest.Digest) (int, error) {
	list, err := s.cfg.Engine().ImageList(ctx, client.ImageListOptions{})
	if err != nil {
		return 0, err
	}
	s.mu.Lock()
	cached := s.stacks
	s.mu.Unlock()
	stacks, longest := map[string][]string{}, 0
	for _, img := range list.Items {
		stack, ok := cached[img.ID]
		if !ok {
			res, err := s.cfg.Engine().ImageInspect(ctx, img.ID)
			if err != nil {
				continue // at worst, more layers travel
			}
			stack = res.RootFS.Layers
		}
		n := 0
		for n < min(len(stack), len(diffIDs)) && stack[n] == diffIDs[n].String() {
			n++
		}
		stacks[img.ID], longest = stack, max(longest, n)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stacks = stacks
	return longest, nil
}

// Import loads an image into the engine, under its Alias. It opens each layer of send once, in order, and reads exactly its size. send is
// the result of Missing, or all layers. Reads must end when ctx does.
func (s *Store) Import(ctx context.Context, ref string, offer Offer, send []Blob, open func(Blob) (io.ReadCloser, error)) error {
	a, err := s.newArchive(ctx, ref, offer)
	if err != nil {
		return err
	}
	size, err := a.include(send)
	if err != nil {
		return err
	}
	for _, dir := range a.layout.dirs {
		if err := s.cfg.Room(dir, 2*size); err != nil { // the engine has each layer packed and unpacked
			return err
		}
	}
	if a.image.mediaType != "" && !a.keepsDigest() {
		if err := s.saveDocuments(ctx, a.pin, a.image); err != nil {
			return fmt.Errorf("cannot save the manifest: %w", err)
		}
	}
	_, err = s.cfg.Engine().ImageInspect(ctx, a.pin.alias())
	isNew := errdefs.IsNotFound(err)
	if err = s.stream(ctx, a, open); err != nil && isNew && a.written {
		// containerd keeps an image that it cannot unpack.
		_, _ = s.cfg.Engine().ImageRemove(ctx, a.pin.alias(), client.ImageRemoveOptions{})
	}
	return err
}

// stream passes an archive to the engine while its layers arrive.
func (s *Store) stream(ctx context.Context, a *archive, open func(Blob) (io.ReadCloser, error)) error {
	r, w := io.Pipe()
	loaded := make(chan error, 1)
	go func() {
		defer r.Close()
		loaded <- s.load(ctx, r)
	}()
	werr := a.write(w, open)
	w.Close() // without the error: the engine rejects an archive that ends early, and then cleans up
	err := <-loaded
	switch {
	case werr != nil && (err == nil || !errors.Is(werr, io.ErrClosedPipe)):
		return werr
	case err == nil && a.lostLayer():
		return ErrIncomplete
	case err == nil:
		_, err = s.cfg.Engine().ImageInspect(ctx, a.pin.alias())
		return err
	}
	s.Reset()
	if len(a.omitted) > 0 && a.written && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", ErrIncomplete, err)
	}
	return fmt.Errorf("the engine cannot load the image: %w", err)
}

func (s *Store) load(ctx context.Context, archive io.Reader) error {
	res, err := s.cfg.Engine().ImageLoad(ctx, archive, client.ImageLoadWithQuiet(true))
	if err != nil {
		return err
	}
	defer res.Close()
	for messages := json.NewDecoder(res); ; {
		var m jsonstream.Message
		switch err := messages.Decode(&m); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case m.Error != nil:
			return m.Error
		case strings.HasPrefix(m.Stream, "Error unpacking"): // the containerd image store reports success all the same
			return errors.New(strings.TrimSpace(m.Stream))
		}
	}
}
