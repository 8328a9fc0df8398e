// Package images makes images known to a cluster without a registry.
package images

import (
	"context"
	"fmt"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/report"
)

// Tagged returns the short form of an image's name with its tag, such as app:latest. A name with a digest is an error.
func Tagged(name string) (string, error) {
	ref, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return "", fmt.Errorf("%q: %w", name, err)
	}
	if _, ok := ref.(reference.Digested); ok {
		return "", fmt.Errorf("%q: name the image without a digest", name)
	}
	return reference.FamiliarString(reference.TagNameOnly(ref)), nil
}

// Pin records images of the manager's engine in the cluster. It returns their references with digests, by name. A request without
// images only checks that the cluster is able to.
func Pin(ctx context.Context, cli command.Cli, request report.PinRequest) (refs map[string]string, err error) {
	err = meshapi.New(cli.Client()).Post(ctx, report.PinPath, request, &refs)
	return refs, err
}
