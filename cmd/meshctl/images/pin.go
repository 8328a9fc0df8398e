// Package images brings images into a cluster without a registry. It extends "meshctl image push", which uploads the layers that a manager
// lacks. Pin then records the image's digest in the cluster, so that services can use the image by name.
package images

import (
	"context"
	"fmt"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/command"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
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
func Pin(ctx context.Context, cli command.Cli, request imagesapi.PinRequest) (map[string]string, error) {
	return imagesapi.Pin.Call(ctx, meshapi.New(cli.Client()), request)
}
