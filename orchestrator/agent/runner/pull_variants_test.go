package runner

import (
	"fmt"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshd/meshd/orchestrator/images/transfer"
)

// testVariantsTravel passes on images of which the first node has only one variant.
func testVariantsTravel(t *testing.T, path ...*imageNode) {
	if best := transfer.BestPlatform(); !strings.Contains(best, "amd64/") || strings.HasSuffix(best, "v1") {
		t.Skip("SKIPPED: it needs a processor with amd64/v2")
	}
	for present, runs := range map[string]bool{"": true, "v2": true, "v9": false} {
		version := "variant " + present
		e, err := path[0].store.Export(t.Context(), path[0].build(t, nil, version), transfer.Platform())
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		var entries []string
		for _, variant := range []string{"v9", "", "v2", "v3"} {
			manifest := []byte("absent " + variant)
			if variant == present {
				manifest = e.Offer.Documents[0]
			}
			entries = append(entries, fmt.Sprintf(`{"mediaType": %q, "digest": %q, "size": %d, "platform": {"os": "linux", "architecture": "amd64", "variant": %q}}`,
				oci.MediaTypeImageManifest, digest.FromBytes(manifest), len(manifest), variant))
		}
		index := fmt.Appendf(nil, `{"schemaVersion": 2, "manifests": [%s]}`, strings.Join(entries, ","))
		e.Offer.Documents = append(e.Offer.Documents, index)
		image := "variants@" + digest.FromBytes(index).String()
		if err := path[0].store.Import(t.Context(), image, e.Offer, nil, nil); (err == nil) != runs {
			t.Fatalf("%s: got %v, want it accepted: %v", version, err, runs)
		}
		for i := 1; runs && i < len(path); i++ {
			saves := path[i-1].saves
			if path[i].mustFetch(t, image, version, path[i-1]); path[i-1].saves > saves {
				t.Errorf("%s: an export, want layers from containerd's files", version)
			}
		}
	}
}
