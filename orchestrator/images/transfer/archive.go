package transfer

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// archive is the input for one "docker load". Both image stores accept that it lacks the layers which they have.
type archive struct {
	pin    pin
	image  *image
	layout *layout
	// layers has each layer in the form that the engine will use. Each is either in send or in omitted.
	layers, send, omitted []Blob
	// prefix makes the names of blobs unique. containerd finds them by content, but would resume an interrupted file of the same name,
	// with whatever another sender has put there.
	prefix string
	// written says that the engine may have received all of the archive.
	written bool
}

type file struct {
	name string
	data []byte
}

func (s *Store) newArchive(ctx context.Context, ref string, offer Offer) (a *archive, err error) {
	a = &archive{layers: slices.Clone(offer.Layers), prefix: rand.Text() + "-"}
	if a.pin, err = parsePin(ref); err != nil {
		return nil, err
	}
	if a.image, err = offer.verify(a.pin.digest); err != nil {
		return nil, err
	}
	a.layout, err = s.currentLayout(ctx)
	return a, err
}

// stored returns a layer in the form in which the containerd image store has it. An unpacked layer does not count, because the node could
// not pass it on.
func (a *archive) stored(layer int) (Blob, bool) {
	if !a.layout.containerd {
		return Blob{}, false
	}
	return firstOf(a.layout.content, a.image.forms(layer)...)
}

// include sets the layers that travel, and returns their size.
func (a *archive) include(send []Blob) (size int64, err error) {
	for _, b := range send {
		if !slices.Contains(a.layers, b) || len(send) > len(a.layers) {
			return 0, invalid("layer %.80q is not in the offer", b.Digest)
		}
		size += b.Size
	}
	a.send = send
	for i, b := range a.layers {
		if slices.Contains(send, b) {
			continue
		}
		if stored, ok := a.stored(i); ok {
			a.layers[i] = stored
		}
		a.omitted = append(a.omitted, a.layers[i])
	}
	return size, nil
}

// lostLayer reports whether containerd lacks a layer that did not travel. The engine notices that only if it has to unpack the layer.
func (a *archive) lostLayer() bool {
	return a.layout.containerd && slices.ContainsFunc(a.omitted, func(b Blob) bool {
		_, ok := firstOf(a.layout.content, b.Digest)
		return !ok
	})
}

// keepsDigest reports whether the engine will have the image with its original manifest.
func (a *archive) keepsDigest() bool {
	for i, b := range a.layers {
		if !a.image.original(i, b) {
			return false
		}
	}
	return a.layout.containerd && a.image.mediaType != "" && !a.image.variants
}

// write writes the archive. The file that names the image comes last, after all layers have been checked.
func (a *archive) write(w io.Writer, open func(Blob) (io.ReadCloser, error)) error {
	buffer := bufio.NewWriterSize(w, 256<<10)
	t := tar.NewWriter(buffer)
	for _, b := range a.send {
		if err := a.writeLayer(t, b, open); err != nil {
			return fmt.Errorf("layer %.12s: %w", b.Digest.Encoded(), err)
		}
	}
	a.written = true
	files := a.classicFiles
	if a.layout.containerd {
		files = a.ociFiles
	}
	for _, f := range files() {
		if err := t.WriteHeader(&tar.Header{Name: f.name, Mode: 0o600, Size: int64(len(f.data))}); err != nil {
			return err
		}
		if _, err := t.Write(f.data); err != nil {
			return err
		}
	}
	if err := t.Close(); err != nil {
		return err
	}
	return buffer.Flush()
}

func (a *archive) writeLayer(t *tar.Writer, b Blob, open func(Blob) (io.ReadCloser, error)) error {
	r, err := open(b)
	if err != nil {
		return err
	}
	defer r.Close()
	if err := t.WriteHeader(&tar.Header{Name: a.name(b.Digest), Mode: 0o600, Size: b.Size}); err != nil {
		return err
	}
	verifier := b.Digest.Verifier()
	if _, err := io.CopyN(io.MultiWriter(t, verifier), r, b.Size); err != nil {
		return err
	}
	if !verifier.Verified() {
		return ErrCorrupt
	}
	return nil
}

func (a *archive) name(d digest.Digest) string { return a.prefix + d.Encoded() }
func (a *archive) blob(data []byte) file       { return file{a.name(digest.FromBytes(data)), data} }

// classicFiles describes the image in Docker's format.
func (a *archive) classicFiles() []file {
	config, layers := a.blob(a.image.config()), []string{}
	for _, b := range a.layers {
		layers = append(layers, a.name(b.Digest))
	}
	manifest := map[string]any{"Config": config.name, "RepoTags": []string{a.pin.alias()}, "Layers": layers}
	return []file{config, {"manifest.json", encode([]any{manifest})}}
}

// ociFiles describes the image in the format of the OCI. Layers from a classic store need a new manifest.
func (a *archive) ociFiles() (files []file) {
	version := specs.Versioned{SchemaVersion: 2}
	documents, mediaType := a.image.documents, a.image.mediaType
	if !a.keepsDigest() {
		mediaType = oci.MediaTypeImageManifest
		m := oci.Manifest{Versioned: version, MediaType: mediaType, Config: describe(oci.MediaTypeImageConfig, a.image.config())}
		for i, b := range a.layers {
			m.Layers = append(m.Layers, a.image.descriptor(i, b))
		}
		documents = [][]byte{encode(m), a.image.config()}
	}
	for _, data := range documents {
		files = append(files, a.blob(data))
	}
	root := describe(mediaType, documents[0])
	root.Annotations = map[string]string{"io.containerd.image.name": a.pin.repository.Name() + ":" + a.pin.tag()}
	return append(files,
		file{oci.ImageLayoutFile, encode(oci.ImageLayout{Version: oci.ImageLayoutVersion})},
		file{oci.ImageIndexFile, encode(oci.Index{Versioned: version, Manifests: []oci.Descriptor{root}})})
}

func describe(mediaType string, data []byte) oci.Descriptor {
	return oci.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
}

func encode(v any) []byte {
	data, _ := json.Marshal(v) // it has only strings and numbers
	return data
}
