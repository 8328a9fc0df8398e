package transfer

import (
	"github.com/containerd/platforms"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	archvariant "github.com/tonistiigi/go-archvariant"
)

// BestPlatform is like Platform, but names the highest variant of amd64 that the processor supports, such as linux/amd64/v3. From
// version 29.6, an engine pulls only the best variant of an image, so a sender may lack the plain one.
func BestPlatform() string { return platforms.Format(bestPlatform()) }

func bestPlatform() oci.Platform {
	p := platforms.DefaultSpec()
	if p.Architecture == "amd64" {
		p.Variant = archvariant.AMD64Variant()
	}
	return p
}

// isVariant reports whether a platform needs more than plain amd64.
func isVariant(p *oci.Platform) bool {
	return p != nil && p.Architecture == "amd64" && p.Variant > "v1"
}

// tryVariants calls try with each variant that a platform can run, from the best to the plain one, until it succeeds.
func tryVariants(p oci.Platform, try func(oci.Platform) error) error {
	if isVariant(&p) {
		best := p.Variant
		for _, p.Variant = range []string{"v4", "v3", "v2"} {
			if p.Variant <= best && try(p) == nil {
				return nil
			}
		}
		p.Variant = ""
	}
	return try(p)
}
