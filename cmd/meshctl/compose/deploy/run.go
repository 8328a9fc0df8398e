package deploy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/oneoff"
	"github.com/meshd/meshd/meshd/report"
)

// toStderr keeps the output of a deploy out of that of a command.
type toStderr struct{ command.Cli }

// Out implements command.Cli.
func (c toStderr) Out() *streams.Out { return c.Err() }

// RunOptions describes a one-off command.
type RunOptions struct {
	Service string
	Request report.RunRequest
	// Volumes are further mounts, in the short syntax.
	Volumes              []string
	Build, NoDeps, Quiet bool
}

// Run runs a one-off command in a service as the files have it now. It changes no service that runs.
func (o *Project) Run(ctx context.Context, dockerCLI command.Cli, run RunOptions) error {
	cli, up := toStderr{dockerCLI}, UpOptions{Services: []string{run.Service}, Build: run.Build, NoDeps: run.NoDeps, Quiet: run.Quiet}
	sent, err := o.deployMissing(ctx, cli, up)
	if err != nil {
		return err
	}
	if up.NoDeps = true; slices.Contains(sent, run.Service) {
		up.Build, up.Quiet = false, true
	}
	r, err := o.renderForRun(ctx, cli, up)
	if err != nil {
		return err
	}
	spec, req := r.specs[run.Service], run.Request
	if r.oldManager && len(run.Volumes) == 0 {
		fmt.Fprintf(cli.Err(), "Warning: the manager needs a newer meshd to use the project as it is now; only the image differs from the deployed %s\n", run.Service)
		req.Image = r.facts.Images[run.Service].Ref
		return oneoff.Run(ctx, dockerCLI, spec.Name, req)
	}
	req.Template = &spec.TaskTemplate
	if err := cmp.Or(r.addVolumes(ctx, req.Template, run.Volumes), r.complete(ctx, &spec)); err != nil {
		return err
	}
	if old := r.deployed[run.Service].TaskTemplate; old.Placement != nil {
		req.Template.Placement.Platforms = old.Placement.Platforms
	}
	auth, err := command.RetrieveAuthTokenFromImage(cli.ConfigFile(), req.Template.ContainerSpec.Image)
	if req.RegistryAuth = onlyLogin(auth); err != nil {
		return err
	}
	copies, err := r.copyFiles(ctx, cli.Client(), req.Template.ContainerSpec)
	if err == nil {
		err = oneoff.Run(ctx, dockerCLI, spec.Name, req)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	for _, c := range copies {
		if err := c.remove(ctx, cli.Client()); err != nil {
			fmt.Fprintf(cli.Err(), "Warning: cannot remove the temporary copy %s: %v\n", c.name, err)
		}
	}
	return err
}

// renderForRun builds and converts one service. As in Compose, it gets anonymous volumes of its own.
func (o *Project) renderForRun(ctx context.Context, cli command.Cli, up UpOptions) (*rendering, error) {
	d, p, err := o.begin(ctx, cli, up)
	if err != nil {
		return nil, err
	}
	stack, err := d.assemble(ctx, p)
	if err != nil {
		return nil, err
	}
	defer stack.Close()
	r, err := d.render(ctx, stack)
	if err != nil {
		return nil, err
	}
	mounts := r.specs[up.Services[0]].TaskTemplate.ContainerSpec.Mounts
	for i, m := range mounts {
		if m.Source == d.facts.KeptVolume(d.written, d.written.Services[up.Services[0]], m.Target) {
			mounts[i] = mount.Mount{Type: mount.TypeVolume, Target: m.Target}
		} else if slices.Contains(d.missing, m.Source) {
			err = cmp.Or(err, os.MkdirAll(m.Source, 0o755))
		}
	}
	return r, err
}

// copyFiles completes the references to secrets and configs. It stores data that may be new in temporary copies, and returns these.
func (r *rendering) copyFiles(ctx context.Context, api client.APIClient, c *swarm.ContainerSpec) (copies []object, _ error) {
	files := filesOf(c)
	for i := range files {
		f := &files[i]
		spec := r.objects[f.object]
		old, err := f.inspect(ctx, api)
		if f.id = old.ID; len(spec.Data) > 0 && !bytes.Equal(spec.Data, old.Spec.Data) { // the API never returns that of a secret
			f.name = r.written.Name + "_run-" + strings.ToLower(rand.Text()[:8])
			if f.id, err = f.put(ctx, api, spec); err == nil {
				copies = append(copies, f.object)
			}
		}
		if err != nil {
			return copies, err
		}
	}
	setFiles(c, files)
	return copies, nil
}
