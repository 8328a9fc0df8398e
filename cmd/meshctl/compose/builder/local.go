package builder

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/distribution/reference"
	buildkit "github.com/moby/buildkit/client"
	"github.com/moby/buildkit/client/llb"
	"github.com/moby/buildkit/client/llb/sourceresolver"
	"github.com/moby/buildkit/exporter/containerimage/exptypes"
	gateway "github.com/moby/buildkit/frontend/gateway/client"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

// addLocal makes a name in the Dockerfile stand for an image in the engine. It passes the image as an input, because a build that
// pulls would look for any other form in a registry.
func (b *Builder) addLocal(ctx context.Context, request *buildkit.SolveOpt, name, image string) error {
	ref, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return err
	}
	found, err := b.cli.Client().ImageInspect(ctx, image)
	if err != nil {
		return err
	}
	platform := oci.Platform{OS: found.Os, Architecture: found.Architecture, Variant: found.Variant}
	var config []byte // the engine's API omits parts of it
	_, err = b.client.Build(ctx, buildkit.SolveOpt{Internal: true}, "", func(ctx context.Context, c gateway.Client) (_ *gateway.Result, err error) {
		_, _, config, err = c.ResolveImageConfig(ctx, ref.String(), sourceresolver.Opt{
			ImageOpt: &sourceresolver.ResolveImageOpt{Platform: &platform, ResolveMode: llb.ResolveModePreferLocal.String()},
		})
		return gateway.NewResult(), err
	}, nil)
	if err != nil {
		return fmt.Errorf("read the image %s: %w", name, err)
	}
	metadata, err := json.Marshal(map[string][]byte{exptypes.ExporterImageConfigKey: config})
	key := fmt.Sprintf("image-%x", name)
	request.FrontendInputs[key] = llb.Image(image, llb.ResolveModePreferLocal, llb.Platform(platform))
	request.FrontendAttrs["context:"+name] = "input:" + key
	request.FrontendAttrs["input-metadata:"+key] = string(metadata)
	return err
}
