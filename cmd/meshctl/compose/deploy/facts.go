package deploy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
)

// facts is all that the specs of a deploy depend on. Its methods do no I/O.
type facts struct {
	UpOptions
	translate.Facts
	site
	// loaded is the project with all active services. In written, only those to deploy are enabled.
	loaded, written *types.Project
	// deployed has the services of the stack, by their names in the project.
	deployed map[string]swarm.ServiceSpec
	// stopped lists those of them that have ended and are not restarted. As in Compose, Up starts them again.
	stopped []string
	// running lists the images of those that have a running task.
	running []string

	// inherited has the images that Compose has run, and built those that were last built, by service.
	inherited, built map[string]string
	// pinned has the digests of the built images, by name.
	pinned map[string]string
	// undescribed lists the services whose images the manager cannot read.
	undescribed []string
	// restricted is set if the user is known to be no admin.
	restricted bool
	// paths has what the nodes have said about new absolute paths.
	paths []composeapi.Inventory
}

// gather completes the facts, and builds images for that. A first conversion names the images and paths to ask about, and shows mistakes
// before a long build.
func (d *projectDeploy) gather(ctx context.Context) error {
	if err := d.locate(ctx, d.loaded); err != nil {
		return err
	}
	if err := cmp.Or(d.followImages(ctx), d.inheritImages(ctx), d.inheritHostnames(ctx)); err != nil {
		return err
	}
	first, err := d.convert(d.loaded)
	builds := compose.DeployBuilds{
		Stack: first.Specs, Existing: map[string]string{}, NoBuild: d.NoBuild, Quiet: d.Quiet, DryRun: d.DryRun, Prune: d.RemoveOrphans,
	}
	if err := cmp.Or(err, d.chooseBuilds(ctx, &builds)); err != nil {
		return d.files.Locate(err)
	}
	if d.pinned, err = d.files.BuildForDeploy(ctx, d.cli, d.written, builds); err != nil {
		return err
	}
	specs.Pin(first.Specs, d.pinned)
	if slices.ContainsFunc(d.written.ServiceNames(), d.claimsName) {
		_, err := composeapi.Inventories.Call(ctx, meshapi.New(d.cli.Client()), composeapi.InventoryRequest{Node: "none"})
		d.restricted = errdefs.IsPermissionDenied(err)
	}
	return cmp.Or(d.describeImages(ctx, first.Specs), d.inventoryPaths(ctx, first.Specs))
}

// chooseBuilds decides which images are built. As in Compose, one that exists is built again only on request.
func (d *projectDeploy) chooseBuilds(ctx context.Context, o *compose.DeployBuilds) error {
	for _, name := range slices.Sorted(slices.Values(d.written.ServicesWithBuild())) {
		s := d.written.Services[name]
		tagged, _ := images.Tagged(d.imageName(s)) // the build reports an invalid name
		switch running := cmp.Or(d.built[name], d.runningImage(name)); {
		case d.Build, !d.NoBuild && s.PullPolicy == types.PullPolicyBuild:
			o.Services = append(o.Services, name)
		case s.Image != "" && d.pullsAlways(name):
		case strings.HasPrefix(running, tagged+"@") && (d.NoBuild || d.hasImage(ctx, running)):
			o.Existing[tagged] = running
		case !d.NoBuild:
			o.Services = append(o.Services, name)
		case s.Image == "":
			return fmt.Errorf("services.%s.build: the image has not been built yet; leave out --no-build", name)
		}
	}
	return nil
}

// deployedContainer returns the container of a service, which is empty if it is not deployed.
func (d *facts) deployedContainer(name string) *swarm.ContainerSpec {
	return cmp.Or(d.deployed[name].TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
}
