package deploy

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/meshd/features/images/imagesapi"
)

// rendering is a project with its specs, for commands that use only a part of them.
type rendering struct {
	*projectDeploy
	stack stacks.Specs
}

// CurrentFiles returns what gives one of services the current content of the files that were sent with it, and no other change
// of the project. It returns nil if there is nothing to send.
func (o *Project) CurrentFiles(ctx context.Context, cli command.Cli, services []swarm.Service) (*projects.Files, error) {
	services = slices.DeleteFunc(slices.Clone(services), func(s swarm.Service) bool {
		return len(stacks.FilesOf(s.Spec.TaskTemplate.ContainerSpec)) == 0
	})
	if len(services) == 0 {
		return nil, nil
	}
	p, err := o.Written(ctx)
	if err != nil {
		return nil, err
	}
	// The empty request changes nothing, and is refused for operators.
	if _, err := images.Pin(ctx, cli, imagesapi.PinRequest{}); p == nil || errdefs.IsPermissionDenied(err) {
		fmt.Fprintln(cli.Err(), "Warning: mounted files keep their deployed content: sending them needs the role deployer, and -f beside -p")
		return nil, nil
	}
	var names []string
	for name := range p.AllServices() {
		if slices.ContainsFunc(services, func(s swarm.Service) bool { return s.Spec.Name == stacks.ServiceName(p.Name, name) }) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	return o.refresher(ctx, cli, names)
}

func (o *Project) refresher(ctx context.Context, cli command.Cli, names []string) (*projects.Files, error) {
	d, err := o.load(ctx, cli, UpOptions{Services: names, NoDeps: true})
	if err != nil {
		return nil, err
	}
	var dir string
	d.Node, dir = d.storedPlace()
	if dir != "" && !composeapi.SameSource(dir, d.loaded.WorkingDir) {
		fmt.Fprintf(cli.Err(), "Warning: secrets and configs keep their deployed content, because the project runs in place in %q\n", dir)
		return nil, nil
	}
	stack, err := d.convert(d.loaded)
	r, err := &rendering{d, stack.Specs}, o.Locate(err)
	isSent := func(f stacks.File) bool { return r.stack.Objects[f.Object].Name != "" }
	for _, spec := range d.deployed { // a changed file replaces the tasks of all that mount it
		if err == nil && slices.ContainsFunc(stacks.FilesOf(spec.TaskTemplate.ContainerSpec), isSent) {
			err = CheckKept(ctx, cli, []swarm.Service{{ID: spec.Name, Spec: spec}})
		}
	}
	if err != nil {
		return nil, err
	}
	return &projects.Files{Unsent: d.unsent(), Refresh: func(ctx context.Context, spec *swarm.ServiceSpec) error {
		if now, found := r.stack.Services[r.local(spec.Name)]; found {
			return r.refresh(ctx, cli.Client(), spec.TaskTemplate.ContainerSpec, now.TaskTemplate.ContainerSpec)
		}
		return nil
	}}, nil
}

// refresh gives c the files of now at the mounts that both have.
func (r *rendering) refresh(ctx context.Context, api client.APIClient, c, now *swarm.ContainerSpec) (err error) {
	had, has := stacks.FilesOf(c), stacks.FilesOf(now)
	var roots, moved []string
	for _, f := range has {
		switch i := slices.IndexFunc(had, func(o stacks.File) bool { return o.Target.Name == f.Target.Name }); {
		case i < 0:
		case had[i].Name == f.Name, emptyFile.MatchString(f.Name), emptyFile.MatchString(had[i].Name):
			roots = append(roots, f.Target.Name)
		default: // the project names another source now
			moved = append(moved, f.Target.Name)
		}
	}
	for _, m := range now.Mounts {
		if sentDirectory(m) && slices.ContainsFunc(c.Mounts, func(o mount.Mount) bool { return sentDirectory(o) && o.Target == m.Target }) &&
			!slices.ContainsFunc(moved, func(file string) bool { return below(file, m.Target) }) {
			roots = append(roots, m.Target)
		}
	}
	files := slices.DeleteFunc(had, func(f stacks.File) bool { return below(f.Target.Name, roots...) && !r.declaredWithoutFile(f.Object) })
	for _, f := range has {
		if below(f.Target.Name, roots...) && !r.declaredWithoutFile(f.Object) {
			if f.ID, _, err = f.Put(ctx, api, r.stack.Objects[f.Object]); err != nil {
				return err
			}
			files = append(files, f)
		}
	}
	stacks.SetFiles(c, files)
	return nil
}

// emptyFile matches the name of the config that stands for all empty files.
var emptyFile = regexp.MustCompile(`_empty-[0-9a-f]{8}$`)

func sentDirectory(m mount.Mount) bool { return m.Type == mount.TypeTmpfs && m.ReadOnly }

// below reports whether a path is one of roots, or in one.
func below(path string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return strings.HasPrefix(path+"/", strings.TrimSuffix(root, "/")+"/") })
}

// declaredWithoutFile reports whether an object is external, or has its data from the text or the environment of the project.
func (r *rendering) declaredWithoutFile(o stacks.Object) bool {
	for _, s := range r.written.Secrets {
		if o == (stacks.Object{Secret: true, Name: s.Name}) {
			return s.File == ""
		}
	}
	for _, c := range r.written.Configs {
		if o == (stacks.Object{Name: c.Name}) {
			return c.File == ""
		}
	}
	return false
}
