package deploy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/images"
)

// assemble finds where the project runs, builds its images, and returns its stack, which the caller closes. It converts the project twice,
// because the result depends on the images, and mistakes should show before a long build.
func (d *projectDeploy) assemble(ctx context.Context, p *types.Project) (*compose.Stack, error) {
	if err := d.locate(ctx, p); err != nil {
		return nil, err
	}
	if err := cmp.Or(d.followImages(ctx), d.inheritImages(ctx), d.inheritHostnames(ctx)); err != nil {
		return nil, err
	}
	first, err := d.plan(p)
	if err != nil {
		return nil, err
	}
	defer first.Close()
	built, err := first.Build(ctx, d.DryRun, d.RemoveOrphans)
	if err != nil {
		return nil, err
	}
	if err := d.describeImages(ctx, first); err != nil {
		return nil, err
	}
	stack, err := d.plan(p)
	if err == nil {
		stack.Pin(built)
	}
	return stack, err
}

// plan converts the project with what is known so far. It translates all active services, because one may change another, and a service
// must not depend on which others are deployed with it.
func (d *projectDeploy) plan(p *types.Project) (*compose.Stack, error) {
	p, result, err := d.translate(p)
	d.translated, d.missing = p, result.Missing
	o := compose.StackOptions{
		Services: d.written.ServiceNames(), Existing: map[string]string{}, InPlace: d.facts.Node != "", Quiet: d.Quiet, NoBuild: d.NoBuild,
	}
	if err = cmp.Or(err, d.chooseBuilds(&o)); err != nil {
		return nil, d.files.Locate(err)
	}
	return d.files.Stack(d.cli, p, result, o)
}

// chooseBuilds decides which images are built. As in Compose, one that exists is built again only on request.
func (d *projectDeploy) chooseBuilds(o *compose.StackOptions) error {
	for _, name := range slices.Sorted(slices.Values(d.written.ServicesWithBuild())) {
		s := d.written.Services[name]
		tagged, _ := images.Tagged(d.imageName(s)) // the build reports an invalid name
		switch running := cmp.Or(d.built[name], d.runningImage(name)); {
		case d.Build, !d.NoBuild && s.PullPolicy == types.PullPolicyBuild:
			o.Build = append(o.Build, name)
		case s.Image != "" && d.pullsAlways(name):
		case strings.HasPrefix(running, tagged+"@"):
			o.Existing[tagged] = running
		case !d.NoBuild:
			o.Build = append(o.Build, name)
		case s.Image == "":
			return fmt.Errorf("services.%s.build: the image has not been built yet; leave out --no-build", name)
		}
	}
	return nil
}

// translate returns a translated copy of the project.
func (d *projectDeploy) translate(p *types.Project) (*types.Project, translate.Result, error) {
	p = p.WithServicesDisabled()
	for name, s := range p.Services {
		p.Services[name] = d.prepare(s)
	}
	result, err := translate.Project(p, d.facts)
	return p, result, err
}

// prepare applies the flags to a service, and removes the keys to which Up itself gives an effect.
func (d *projectDeploy) prepare(s types.ServiceConfig) types.ServiceConfig {
	if n, scaled := d.Scale[s.Name]; scaled || slices.Contains(d.Idle, s.Name) {
		s.SetScale(n)
	}
	for i, port := range s.Ports { // Compose takes any one port of a range
		s.Ports[i].Published, _, _ = strings.Cut(port.Published, "-")
	}
	if slices.Contains([]string{types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyBuild}, s.PullPolicy) {
		s.PullPolicy = ""
	}
	return s
}
