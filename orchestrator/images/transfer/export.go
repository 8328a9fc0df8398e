package transfer

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// Export is an image that is ready to be sent. Any number of receivers can read it at once.
type Export struct {
	Offer Offer

	content contentDirs
	// file has the blobs that the engine has exported, or that were decompressed. It is nil if content has them all.
	file     *os.File
	sections map[digest.Digest]section
	// recoverLayer returns the uncompressed form of a layer that neither content nor file has. ok is false if that is not possible.
	recoverLayer func(diffID digest.Digest) (b Blob, ok bool, err error)
}

type section struct{ offset, size int64 }

// Export prepares an image for receivers of a platform, such as linux/amd64. That takes no time if containerd's files can be read.
// Otherwise the engine exports the image to a temporary file. The caller must close the result.
func (s *Store) Export(ctx context.Context, ref, platform string) (_ *Export, err error) {
	target, err := platforms.Parse(platform)
	if err != nil {
		return nil, invalid("invalid platform %.50q", platform)
	}
	name, err := s.Find(ctx, ref)
	if err != nil {
		return nil, err
	}
	l, err := s.currentLayout(ctx)
	if err != nil {
		return nil, err
	}
	p, _ := parsePin(ref) // Find has parsed it
	e, saved := &Export{content: l.content}, s.savedDocuments(p)
	defer func() {
		if err != nil {
			e.Close()
		}
	}()
	e.recoverLayer = s.withTwin(ctx, l, func(twin Blob) (Blob, error) { return s.decompress(ctx, e, twin) })
	err = e.describe(p.digest, target, saved)
	if err == nil {
		return e, nil
	}
	if l.containerd && e.describe(p.digest, bestPlatform(), saved) == nil { // the files are readable, so the engine has no more
		return nil, fmt.Errorf("cannot export the image: %w", err)
	}
	if err := s.checkManifest(ctx, l, p, name); err != nil {
		return nil, err
	}
	if err = s.save(ctx, name, e); err == nil {
		err = e.describe(p.digest, target, saved)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot export the image: %w", err)
	}
	return e, nil
}

// checkManifest returns an error if nothing links an image to its digest. The engine's archive begins at the image's ID.
func (s *Store) checkManifest(ctx context.Context, l *layout, p pin, name string) error {
	if _, found := firstOf(l.content, p.digest); found || s.savedDocuments(p) != nil {
		return nil
	}
	res, err := s.cfg.Engine().ImageInspect(ctx, name)
	if err == nil && res.ID != p.digest.String() {
		return notFound("the engine has not kept the manifest of the image")
	}
	return err
}

// checkParts returns an error if an image lacks a part that Export needs, as far as that shows without reading its layers. The engine can
// run such an image, because it has unpacked it.
func (s *Store) checkParts(ctx context.Context, p pin, name string) error {
	l, err := s.currentLayout(ctx)
	if err != nil {
		return err
	}
	e := &Export{content: l.content, recoverLayer: s.withTwin(ctx, l, func(twin Blob) (Blob, error) { return twin, nil })}
	err = e.describe(p.digest, bestPlatform(), s.savedDocuments(p))
	if documents := e.Offer.Documents; l.containerd && len(documents) > 0 {
		// The layers belong in the same directory as the configuration.
		if _, visible := firstOf(l.content, digest.FromBytes(documents[len(documents)-1])); visible {
			return err
		}
	}
	return s.checkManifest(ctx, l, p, name)
}

// describe sets the Offer, if all parts of the image are there.
func (e *Export) describe(root digest.Digest, platform oci.Platform, saved [][]byte) error {
	return tryVariants(platform, func(p oci.Platform) error { return e.describeVariant(root, p, saved) })
}

func (e *Export) describeVariant(root digest.Digest, platform oci.Platform, saved [][]byte) error {
	img, err := resolve(root, platform, documentsIn(e, saved))
	if err != nil {
		return err
	}
	e.Offer = Offer{Documents: img.documents}
	for i, diffID := range img.diffIDs {
		b, ok := firstOf(e, img.forms(i)...)
		if !ok {
			b, ok, err = e.recoverLayer(diffID)
		}
		if err != nil {
			return fmt.Errorf("layer %d: %w", i+1, err)
		}
		if !ok {
			return notFound("layer %d for %s is missing", i+1, platforms.Format(platform))
		}
		e.Offer.Layers = append(e.Offer.Layers, b)
	}
	return nil
}

// save copies the files of the engine's archive to e. It knows them only by their digests, since names differ between engines.
func (s *Store) save(ctx context.Context, name string, e *Export) error {
	stream, err := s.cfg.Engine().ImageSave(ctx, []string{name})
	if err != nil {
		return err
	}
	defer stream.Close()
	for archive := tar.NewReader(stream); ; {
		_, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := s.add(ctx, e, archive); err != nil {
			return err
		}
	}
}

// add appends a blob to the temporary file of e. It checks the room on the disk in steps, since a blob's size may be unknown.
func (s *Store) add(ctx context.Context, e *Export, blob io.Reader) (Blob, error) {
	const step = 4 << 20
	dir := cmp.Or(s.cfg.Dir, os.TempDir())
	offset, err := e.openFile(dir)
	sum, size := digest.SHA256.Digester(), int64(0)
	for err == nil {
		var n int64
		err = cmp.Or(ctx.Err(), s.cfg.Room(dir, step))
		if err == nil {
			n, err = io.CopyN(io.MultiWriter(e.file, sum.Hash()), blob, step)
		}
		size += n
	}
	if !errors.Is(err, io.EOF) {
		return Blob{}, err
	}
	e.sections[sum.Digest()] = section{offset, size}
	return Blob{sum.Digest(), size}, nil
}

// openFile creates the temporary file unless it exists, and returns its size.
func (e *Export) openFile(dir string) (size int64, err error) {
	if e.file != nil {
		return e.file.Seek(0, io.SeekEnd)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	e.file, err = os.CreateTemp(dir, "mesh-image-")
	if err != nil {
		return 0, err
	}
	os.Remove(e.file.Name()) // so that a crash leaves nothing; on Windows, Close removes it
	e.sections = map[digest.Digest]section{}
	return 0, nil
}

// Open returns the content of a layer in the Offer.
func (e *Export) Open(b Blob) (io.ReadSeekCloser, error) {
	if slices.ContainsFunc(e.Offer.Layers, func(l Blob) bool { return l.Digest == b.Digest }) {
		if r, _, ok := e.open(b.Digest); ok {
			return r, nil
		}
	}
	return nil, notFound("the image has no layer %.80q", b.Digest)
}

func (e *Export) open(d digest.Digest) (io.ReadSeekCloser, int64, bool) {
	if s, ok := e.sections[d]; ok {
		return sectionReader{io.NewSectionReader(e.file, s.offset, s.size)}, s.size, true
	}
	return e.content.open(d)
}

type sectionReader struct{ io.ReadSeeker }

func (sectionReader) Close() error { return nil }

// Close frees the temporary file, if there is one.
func (e *Export) Close() error {
	if e.file == nil {
		return nil
	}
	defer os.Remove(e.file.Name())
	return e.file.Close()
}
