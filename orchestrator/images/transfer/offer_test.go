package transfer

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// sampleOffer returns an image with one layer. Its index also names a manifest for another platform, which is returned as well.
func sampleOffer() (root digest.Digest, offer Offer, foreign []byte) {
	layer := describe(oci.MediaTypeImageLayerGzip, []byte("packed"))
	config := encode(oci.Image{RootFS: oci.RootFS{DiffIDs: []digest.Digest{digest.FromString("unpacked")}}})
	m := oci.Manifest{Config: describe(oci.MediaTypeImageConfig, config), Layers: []oci.Descriptor{layer}}
	manifest := encode(m)
	m.Annotations = map[string]string{"other": "platform"}
	foreign = encode(m)
	index := encode(oci.Index{Manifests: []oci.Descriptor{
		{Digest: digest.FromBytes(foreign), Platform: &oci.Platform{OS: "plan9", Architecture: "mips"}},
		{Digest: digest.FromBytes(manifest), Platform: new(platforms.DefaultSpec())},
	}})
	return digest.FromBytes(index), Offer{[][]byte{index, manifest, config}, []Blob{{layer.Digest, layer.Size}}}, foreign
}

func TestVerifyOffer(t *testing.T) {
	root, _, foreign := sampleOffer()
	for name, c := range map[string]struct {
		change func(*Offer)
		valid  bool
	}{
		"original":            {func(*Offer) {}, true},
		"uncompressed":        {func(o *Offer) { o.Layers[0] = Blob{digest.FromString("unpacked"), 8} }, true},
		"negative size":       {func(o *Offer) { o.Layers[0] = Blob{digest.FromString("unpacked"), -1} }, false},
		"other size":          {func(o *Offer) { o.Layers[0].Size++ }, false},
		"other layer":         {func(o *Offer) { o.Layers[0].Digest = digest.FromString("other") }, false},
		"further layer":       {func(o *Offer) { o.Layers = append(o.Layers, o.Layers[0]) }, false},
		"no layer":            {func(o *Offer) { o.Layers = nil }, false},
		"no index":            {func(o *Offer) { o.Documents = o.Documents[1:] }, false},
		"other platform":      {func(o *Offer) { o.Documents[1] = foreign }, false},
		"other configuration": {func(o *Offer) { o.Documents[2] = append(o.Documents[2], ' ') }, false},
	} {
		_, offer, _ := sampleOffer()
		c.change(&offer)
		if _, err := offer.verify(root); c.valid && err != nil || !c.valid && !errdefs.IsInvalidArgument(err) {
			t.Errorf("%s: got %v, want valid: %v", name, err, c.valid)
		}
	}
}

func TestOfferWithTooManyElements(t *testing.T) {
	if err := json.Unmarshal(encode(Offer{Layers: make([]Blob, maxElements)}), &Offer{}); !errdefs.IsInvalidArgument(err) {
		t.Errorf("got %v, want a refusal", err)
	}
}

func FuzzOffer(f *testing.F) {
	root, genuine, _ := sampleOffer()
	f.Add(encode(genuine))
	f.Add(genuine.Documents[2])
	f.Fuzz(func(t *testing.T, data []byte) {
		Offer{Documents: [][]byte{data}, Layers: genuine.Layers}.verify(digest.FromBytes(data))
		var offer Offer
		if json.Unmarshal(data, &offer) != nil {
			return
		}
		img, err := offer.verify(root)
		if err == nil && (!slices.Equal(img.config(), genuine.Documents[2]) ||
			offer.Layers[0] != genuine.Layers[0] && offer.Layers[0].Digest != digest.FromString("unpacked")) {
			t.Errorf("another image was accepted: %s", data)
		}
	})
}

func TestAlias(t *testing.T) {
	d := digest.FromString("image")
	for name, short := range map[string]string{"app:1": "app", "docker.io/library/app": "app", "example.com:5000/a/b:mesh-1": "example.com:5000/a/b"} {
		alias, _ := Alias(name + "@" + d.String())
		if ref, _ := Pinned(alias); alias != short+":mesh-"+d.Encoded() || ref != short+"@"+d.String() {
			t.Errorf("%s has the alias %q, which means %q", name, alias, ref)
		}
	}
	for _, name := range []string{"", "app", "app:mesh-1", d.String(), "../app@" + d.String()} {
		_, err := Alias(name)
		if _, ok := Pinned(name); ok || err == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}

func TestChooseAmongVariants(t *testing.T) {
	for _, tt := range []struct{ index, node, want string }{
		{"amd64 amd64/v3", "amd64", "amd64"},
		{"amd64 amd64/v2 amd64/v3 amd64/v4", "amd64/v3", "amd64/v3"},
		{"arm64 amd64/v4 amd64/v3", "amd64", "amd64/v3"},
		{"amd64/v3 arm64", "arm64", "arm64"},
	} {
		var index []oci.Descriptor
		for name := range strings.FieldsSeq(tt.index) {
			index = append(index, oci.Descriptor{Digest: digest.Digest(name), Platform: new(platforms.MustParse("linux/" + name))})
		}
		if got := choose(index, platforms.MustParse("linux/"+tt.node)); string(got) != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
