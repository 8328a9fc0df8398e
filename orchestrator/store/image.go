package store

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// KindImage is the kind of Image.
const KindImage Kind = "image"

// Image is an image that no registry has, so that the nodes have to keep it.
type Image struct {
	swarm.Meta
	// Repository is the short form of the name, without a tag. Digest is the image's ID in the engine that it came from.
	Repository, Digest string
	// Tags are those under which the image was pinned. A later pin of another image overrides them.
	Tags     map[string]ImagePin
	Platform swarm.Platform
	// Built is the time in the image's configuration.
	Built time.Time `json:",omitzero"`
	// Content is a checksum of the layers and the configuration. Unlike Digest, it does not depend on a build's attestations.
	Content string
	// Holders are the IDs of the nodes that keep a copy. Other nodes may have the image for their tasks.
	Holders []string `json:",omitempty"`
	// Unused is the time since which no version of a service names the image, or zero if one does.
	Unused time.Time `json:",omitzero"`
}

// ImagePin says when a tag was pinned, and which manager's engine had it.
type ImagePin struct {
	At     time.Time
	NodeID string
}

// Pinned returns the time of the latest pin.
func (o *Image) Pinned() (at time.Time) {
	for _, p := range o.Tags {
		if p.At.After(at) {
			at = p.At
		}
	}
	return at
}

// Kind implements Object.
func (*Image) Kind() Kind { return KindImage }

// Key implements Object. It is a valid reference to the image.
func (o *Image) Key() string       { return o.Repository + "@" + o.Digest }
func (o *Image) meta() *swarm.Meta { return &o.Meta }
func (o *Image) clone() Object     { c := *o; return &c }

// Image returns the image with a key, or nil if there is none.
func (v *View) Image(key string) *Image { return imageTable.in(v).get(key) }

// Images returns all images, sorted by key.
func (v *View) Images() []*Image { return imageTable.in(v).all() }
