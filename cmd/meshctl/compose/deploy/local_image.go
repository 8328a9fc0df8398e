package deploy

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/compose/convert"

	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
)

// resolveLocally is resolve for the pull policy "never". It chooses an image of the cluster, which nodes get from each other. Without
// one, a service keeps the image that it runs.
func (d *projectDeploy) resolveLocally(ctx context.Context, name, written string) (ref string, err error) {
	named, _ := reference.ParseNormalizedNamed(written) // the manager reports an invalid name
	exact, hasDigest := named.(reference.Canonical)
	deployed := d.deployed[name].Labels[convert.LabelImage] == written
	switch {
	case hasDigest && d.written.Services[name].Build != nil: // the build has pinned it
		return written, nil
	case d.inherited[name] != "", hasDigest && deployed:
		return d.runningImage(name), nil
	case hasDigest:
		ref, err = d.pinDigest(ctx, exact)
	default:
		ref, err = imagesapi.Local.Query(url.Values{"name": {written}}).Do(ctx, meshapi.New(d.cli.Client()))
	}
	switch {
	case ref != "":
		return ref, nil
	case deployed:
		return d.runningImage(name), nil
	}
	missing := fmt.Errorf(`the manager does not have it; send it with "meshctl image push --cluster %s"`, written)
	return "", fmt.Errorf("cannot use image %s, whose pull policy is never: %w", written, cmp.Or(err, missing))
}

// pinDigest makes the manager's image with a registry's digest an image of the cluster. Each of those has a tag. This one gets a tag of
// its own, so that no other changes its meaning.
func (d *projectDeploy) pinDigest(ctx context.Context, image reference.Canonical) (string, error) {
	local, err := d.cli.Client().ImageInspect(ctx, reference.FamiliarString(image))
	if err != nil {
		return "", err
	}
	tag := reference.FamiliarName(image) + ":" + strings.Replace(image.Digest().String(), ":", "-", 1)
	refs, err := images.Pin(ctx, d.cli, imagesapi.PinRequest{Images: map[string]string{tag: local.ID}, DryRun: true})
	return refs[tag], err
}
