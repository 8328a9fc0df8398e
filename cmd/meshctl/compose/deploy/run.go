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
	"github.com/meshd/meshd/cmd/meshctl/stacks"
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
	spec, req := r.stack.Services[run.Service], run.Request
	req.Template = &spec.TaskTemplate
	if err := r.addVolumes(ctx, req.Template, run.Volumes); err != nil {
		return err
	}
	if old := r.deployed[run.Service].TaskTemplate; old.Placement != nil {
		req.Template.Placement.Platforms = old.Placement.Platforms
	}
	req.RegistryAuth, err = r.storedLogin(ctx, req.Template.ContainerSpec.Image)
	if err != nil {
		return err
	}
	copies, err := r.copyFiles(ctx, cli.Client(), req.Template.ContainerSpec)
	if err == nil {
		err = oneoff.Run(ctx, dockerCLI, spec.Name, req)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	for _, c := range copies {
		if err := c.Remove(ctx, cli.Client()); err != nil {
			fmt.Fprintf(cli.Err(), "Warning: cannot remove the temporary copy %s: %v\n", c.Name, err)
		}
	}
	return err
}

// renderForRun builds and converts one service. As in Compose, it gets anonymous volumes of its own.
func (o *Project) renderForRun(ctx context.Context, cli command.Cli, up UpOptions) (*rendering, error) {
	d, err := o.load(ctx, cli, up)
	if err != nil {
		return nil, err
	}
	if err := d.gather(ctx); err != nil {
		return nil, err
	}
	stack, err := d.translate()
	if err != nil {
		return nil, o.Locate(err)
	}
	r := &rendering{d, stack.Specs}
	mounts := r.stack.Services[up.Services[0]].TaskTemplate.ContainerSpec.Mounts
	for i, m := range mounts {
		if m.Source == d.KeptVolume(d.written, d.written.Services[up.Services[0]], m.Target) {
			mounts[i] = mount.Mount{Type: mount.TypeVolume, Target: m.Target}
		} else if slices.Contains(stack.Missing, m.Source) {
			err = cmp.Or(err, os.MkdirAll(m.Source, 0o755))
		}
	}
	return r, err
}

// copyFiles completes the references to secrets and configs. It stores data that may be new in temporary copies, and returns these.
func (r *rendering) copyFiles(ctx context.Context, api client.APIClient, c *swarm.ContainerSpec) (copies []stacks.Object, _ error) {
	files := stacks.FilesOf(c)
	for i := range files {
		f := &files[i]
		spec := r.stack.Objects[f.Object]
		old, err := f.Inspect(ctx, api)
		if f.ID = old.ID; len(spec.Data) > 0 && !bytes.Equal(spec.Data, old.Spec.Data) { // the API never returns that of a secret
			f.Name = r.written.Name + "_run-" + strings.ToLower(rand.Text()[:8])
			if f.ID, _, err = f.Put(ctx, api, spec); err == nil {
				copies = append(copies, f.Object)
			}
		}
		if err != nil {
			return copies, err
		}
	}
	stacks.SetFiles(c, files)
	return copies, nil
}
