package transfer

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

const (
	// MaxOffer limits the size of an Offer as JSON.
	MaxOffer = 16 << 20
	// maxDocument limits an index, a manifest or a configuration. Registries have the same limit for manifests.
	maxDocument = 4 << 20
	// maxDocuments allows for an index within an index.
	maxDocuments = 4
	// maxElements limits the values in an Offer as JSON. Engines allow about 125 layers.
	maxElements = 2000
	// maxLayer keeps sums of sizes from overflowing.
	maxLayer = 1 << 40
)

// Blob is a layer in the form in which it travels: as the image's manifest names it, or uncompressed.
type Blob struct {
	Digest digest.Digest
	Size   int64
}

// Offer describes an image to a receiver, which trusts nothing but the digest in the image's name.
type Offer struct {
	// Documents lead from that digest to the image's configuration. They are the index and the manifest, as far as the image has them,
	// and the configuration itself.
	Documents [][]byte
	// Layers are all layers, beginning with the base.
	Layers []Blob
}

// UnmarshalJSON rejects long lists, which would take many times their size in memory.
func (o *Offer) UnmarshalJSON(data []byte) error {
	if bytes.Count(data, []byte(",")) > maxElements {
		return invalid("invalid offer: it has too many layers")
	}
	type plain Offer
	return json.Unmarshal(data, (*plain)(o))
}

// image is what follows from a digest for one platform.
type image struct {
	documents [][]byte
	// mediaType is that of the first document. It and layers are empty if that is the configuration.
	mediaType string
	layers    []oci.Descriptor
	diffIDs   []digest.Digest
	// variants says that the index has variants of amd64, among which the engine may choose another.
	variants bool
}

// document has the fields of an index, a manifest and a configuration. Docker's formats use the same names.
type document struct {
	oci.Manifest
	Manifests []oci.Descriptor `json:"manifests"`
	RootFS    *oci.RootFS      `json:"rootfs"`
}

func (d document) mediaType() string {
	switch {
	case d.MediaType != "":
		return d.MediaType
	case len(d.Manifests) > 0:
		return oci.MediaTypeImageIndex
	}
	return oci.MediaTypeImageManifest
}

// resolve follows a digest to a configuration. read returns a document, or nil if it is unknown.
func resolve(next digest.Digest, platform oci.Platform, read func(digest.Digest) []byte) (*image, error) {
	img := &image{}
	for range maxDocuments {
		data := read(next)
		if digest.FromBytes(data) != next {
			return nil, notFound("the manifest or configuration %q for %s is missing", next, platforms.Format(platform))
		}
		var doc document
		if err := json.Unmarshal(data, &doc); err != nil {
			return nil, invalid("%s is no part of an image: %v", next, err)
		}
		img.documents = append(img.documents, data)
		switch {
		case doc.RootFS != nil:
			img.diffIDs = doc.RootFS.DiffIDs
			if img.mediaType != "" && len(img.layers) != len(img.diffIDs) {
				return nil, invalid("the manifest has %d layers, and the configuration %d", len(img.layers), len(img.diffIDs))
			}
			return img, nil
		case len(doc.Manifests) > 0:
			next = choose(doc.Manifests, platform)
			img.variants = img.variants || platform.Architecture == "amd64" &&
				slices.ContainsFunc(doc.Manifests, func(m oci.Descriptor) bool { return isVariant(m.Platform) })
		default:
			next, img.layers = doc.Config.Digest, doc.Layers
		}
		if img.mediaType == "" {
			img.mediaType = doc.mediaType()
		}
	}
	return nil, invalid("the indexes of the image are nested too deeply")
}

// choose returns the best manifest for a platform. If none fits, it returns the first: a node may keep an image that it cannot run.
func choose(manifests []oci.Descriptor, platform oci.Platform) digest.Digest {
	order, best := platforms.Only(platform), manifests[0]
	for _, m := range manifests { // without plain amd64, the lowest variant runs on most nodes
		if platform.Architecture == "amd64" && isVariant(m.Platform) && (!isVariant(best.Platform) || m.Platform.Variant < best.Platform.Variant) {
			best = m
		}
	}
	for _, m := range manifests {
		if m.Platform != nil && order.Match(*m.Platform) && (best.Platform == nil || order.Less(*m.Platform, *best.Platform)) {
			best = m
		}
	}
	return best.Digest
}

// among returns the document with a digest, or nil.
func among(documents [][]byte, d digest.Digest) []byte {
	for _, data := range documents {
		if digest.FromBytes(data) == d {
			return data
		}
	}
	return nil
}

// verify returns the image of an offer for this machine, if all of the offer follows from root.
func (o Offer) verify(root digest.Digest) (*image, error) {
	if len(o.Documents) > maxDocuments {
		return nil, invalid("invalid offer: it has %d documents", len(o.Documents))
	}
	var img *image
	err := tryVariants(bestPlatform(), func(p oci.Platform) (err error) {
		img, err = resolve(root, p, func(d digest.Digest) []byte { return among(o.Documents, d) })
		return err
	})
	if err != nil {
		return nil, invalid("invalid offer: %v", err)
	}
	if len(o.Layers) != len(img.diffIDs) {
		return nil, invalid("invalid offer: it has %d layers, and the image %d", len(o.Layers), len(img.diffIDs))
	}
	for i, b := range o.Layers {
		if b.Digest.Validate() != nil || !slices.Contains(img.forms(i), b.Digest) || b.Size < 0 || b.Size > maxLayer || img.descriptor(i, b).Size != b.Size {
			return nil, invalid("invalid offer: layer %d does not belong to the image", i+1)
		}
	}
	return img, nil
}

// forms returns the digests that a layer may have, the original first. The classic image store keeps no compressed layers.
func (img *image) forms(layer int) []digest.Digest {
	if img.mediaType == "" {
		return []digest.Digest{img.diffIDs[layer]}
	}
	return []digest.Digest{img.layers[layer].Digest, img.diffIDs[layer]}
}

// original reports whether b is a layer as the manifest names it.
func (img *image) original(layer int, b Blob) bool {
	return img.mediaType != "" && img.layers[layer].Digest == b.Digest
}

func (img *image) descriptor(layer int, b Blob) oci.Descriptor {
	if img.original(layer, b) {
		return img.layers[layer]
	}
	return oci.Descriptor{MediaType: oci.MediaTypeImageLayer, Digest: b.Digest, Size: b.Size}
}

func (img *image) config() []byte { return img.documents[len(img.documents)-1] }

// Platform returns the platform for which this machine needs offers, such as linux/amd64.
func Platform() string { return platforms.Format(platforms.DefaultSpec()) }
