package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/label"
)

// runningImage returns the image that a service has now, or "".
func (d *facts) runningImage(name string) string {
	if c := d.deployed[name].TaskTemplate.ContainerSpec; c != nil {
		return c.Image
	}
	return d.inherited[name]
}

func (d *facts) pullPolicy(name string) string {
	return cmp.Or(d.Pull, d.written.Services[name].PullPolicy)
}

func (d *facts) pullsAlways(name string) bool { return d.pullPolicy(name) == types.PullPolicyAlways }

// imageName returns the name that the image of a service has in the cluster.
func (d *facts) imageName(s types.ServiceConfig) string {
	return cmp.Or(s.Image, strings.ToLower(d.written.Name+"_"+s.Name))
}

// composeImage returns the name that the image of a service has in Compose.
func (d *facts) composeImage(s types.ServiceConfig) string {
	return cmp.Or(s.Image, d.written.Name+"-"+s.Name)
}

// inheritImages gives new services in place the images that the node has, as Compose would. The same tag may be a later version in the
// registry, which would convert the data.
func (d *projectDeploy) inheritImages(ctx context.Context) error {
	d.inherited = map[string]string{}
	for name, s := range d.written.Services {
		tag, err := images.Tagged(d.imageName(s))
		if err != nil || d.Node == "" || d.here.Taken && len(d.here.Containers) == 0 || d.runningImage(name) != "" || d.pullsAlways(name) {
			continue
		}
		local, _ := d.cli.Client().ImageInspect(ctx, d.composeImage(s)) // it need not exist
		id := local.ID
		for _, c := range d.here.Containers {
			if c.Service == name && c.Running && (c.Tag == s.Image || s.Image == "") {
				id = c.Image
			}
		}
		if id == "" {
			continue
		}
		refs, err := images.Pin(ctx, d.cli, imagesapi.PinRequest{Images: map[string]string{tag: id}, DryRun: true})
		if err != nil {
			return fmt.Errorf(`service %s cannot keep the image that Compose has run: %w; run "docker compose up -d %[1]s" first`, name, err)
		}
		d.inherited[name] = refs[tag]
	}
	return nil
}

// describeImages chooses the image of each service, and learns what it declares. Deployed services have that in a label.
func (d *projectDeploy) describeImages(ctx context.Context, stack stacks.Specs) error {
	d.Images = map[string]composeapi.Image{}
	for name, spec := range d.deployed {
		var known composeapi.Image
		_ = json.Unmarshal([]byte(spec.Labels[label.ImageFacts]), &known) // otherwise the manager is asked
		d.Images[name] = known
	}
	for _, name := range d.written.ServiceNames() {
		written := stack.Services[name].TaskTemplate.ContainerSpec.Image
		auth, _ := d.login(written) // the deploy reports the error
		ref, err := d.resolve(ctx, name, written)
		if err != nil {
			return fmt.Errorf("service %s: %w", name, err)
		}
		req := composeapi.ImageRequest{Project: d.written.Name, Ref: ref, Auth: auth}
		image := d.Images[name]
		if image.Ref == req.Ref && strings.Contains(req.Ref, "@") {
			continue
		}
		found, err := d.describe(ctx, name, req)
		switch image.Ref = req.Ref; {
		case err == nil:
			if c := d.deployedContainer(name); c.Image == req.Ref && label.InProject(c) { // a new mount would hide the data of its tasks
				found.Data = image.Data
			}
			image = found
		case ctx.Err() != nil:
			return err
		case !d.DryRun && d.deployed[name].Name == "" &&
			slices.ContainsFunc(d.volumes, func(v volumesapi.Volume) bool { return strings.HasPrefix(v.Name, d.written.Name+"_"+name+".") }):
			return fmt.Errorf("service %s has data from its image's VOLUME, so the manager needs that image: %w", name, err)
		default: // only workers may be able to get it; the volumes of the last image stay
			d.undescribed = append(d.undescribed, name)
		}
		d.Images[name] = image
	}
	return nil
}

// resolve returns the image that a service gets, with its digest if that is known.
// A service that must pull fails without the registry, as in Compose, since a node would start the old image.
func (d *projectDeploy) resolve(ctx context.Context, name, written string) (string, error) {
	tag, err := images.Tagged(written)
	switch {
	case d.pullPolicy(name) == types.PullPolicyNever:
		return d.resolveLocally(ctx, name, written)
	case err != nil:
		return written, nil //nolint:nilerr // it has a digest
	case !d.pullsAlways(name) && (d.inherited[name] != "" || d.deployed[name].Labels[convert.LabelImage] == written):
		return d.runningImage(name), nil
	}
	ref, err := lookUp(ctx, d.cli, tag)
	if d.pullsAlways(name) && d.written.Services[name].Build == nil {
		return ref, err
	}
	return cmp.Or(ref, tag), nil
}

// describe asks the manager about an image, which pulls it if necessary. If that fails, a task with the image may tell.
func (d *projectDeploy) describe(ctx context.Context, name string, req composeapi.ImageRequest) (image composeapi.Image, err error) {
	image, err = composeapi.InspectImage.Call(ctx, meshapi.New(d.cli.Client()), req)
	if req.Pull = errdefs.IsNotFound(err) && !d.DryRun && strings.Contains(req.Ref, "@"); req.Pull {
		fmt.Fprintln(d.cli.Err(), "Pulling", terminal.Printable(strings.Split(req.Ref, "@")[0]))
		image, err = composeapi.InspectImage.Call(ctx, meshapi.New(d.cli.Client()), req)
	}
	if err != nil && d.runningImage(name) == req.Ref {
		if c, _ := firstContainer(ctx, d.cli, stacks.ServiceName(d.written.Name, name)); c.Config != nil {
			return composeapi.ImageOf(req.Ref, &container.Config{Volumes: c.Config.Volumes}), nil
		}
	}
	return image, err
}

// hasImage reports whether a task runs an image, or the manager can get it. A prune may have removed all copies.
func (d *projectDeploy) hasImage(ctx context.Context, ref string) bool {
	if slices.Contains(d.running, ref) {
		return true
	}
	auth, _ := d.login(ref) // the deploy reports the error
	req := composeapi.ImageRequest{Project: d.written.Name, Ref: ref, Auth: auth}
	if _, err := composeapi.InspectImage.Call(ctx, meshapi.New(d.cli.Client()), req); !errdefs.IsNotFound(err) {
		return true
	}
	req.Pull = true
	_, err := composeapi.InspectImage.Call(ctx, meshapi.New(d.cli.Client()), req)
	return err == nil
}

// revealsVolumes reports whether the new tasks show a VOLUME that was unknown before they ran. A second deploy then keeps it.
func (d *projectDeploy) revealsVolumes(ctx context.Context) bool {
	return slices.ContainsFunc(d.undescribed, func(name string) bool {
		if d.runningImage(name) == d.Images[name].Ref {
			return false
		}
		c, err := firstContainer(ctx, d.cli, stacks.ServiceName(d.written.Name, name))
		if err != nil {
			fmt.Fprintln(d.cli.Err(), terminal.Printable(fmt.Sprintf(`Warning: cannot tell whether the image of service %s has a VOLUME, `+
				`whose data a restart would lose; run "up" again: %v`, name, err)))
		}
		return unkept(c) != ""
	})
}
