package deploy

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	composepaths "github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/compose-spec/compose-go/v2/utils"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/orchestrator/label"
)

// apply deploys the specs, and waits for the result.
func (d *projectDeploy) apply(ctx context.Context, stack translate.Result) error {
	d.printMode()
	d.files.PrintNotes(d.cli.Err(), stack.Notes)
	if names := d.orphans(); len(names) > 0 && !d.RemoveOrphans && !utils.StringToBool(d.loaded.Environment["COMPOSE_IGNORE_ORPHANS"]) {
		fmt.Fprintf(d.cli.Err(), "Warning: these services are not in the project, and stay until you add --remove-orphans: %s\n",
			terminal.Printable(strings.Join(names, ", ")))
	}
	if err := d.adoptAll(ctx, stack.Project); err != nil {
		return err
	}
	return d.takingOver(ctx, stack, func() error {
		result, err := d.send(ctx, stack.Specs, d.DryRun)
		if err != nil {
			return err
		}
		if d.DryRun {
			return stacks.ShowDryRun(d.cli, result.Plan)
		}
		return errors.Join(d.files.RecordOrigin(ctx, d.cli.Client()), result.Await(ctx, d.cli, d.Timeout, d.Quiet))
	})
}

// send applies the specs to a draft.
func (d *projectDeploy) send(ctx context.Context, stack stacks.Specs, dryRun bool) (stacks.Result, error) {
	o := stacks.Options{Prune: d.RemoveOrphans, Unsent: d.unsent(), Resolve: stacks.ResolveChanged, DryRun: dryRun}
	o.Login = func(image string) (string, error) { return d.storedLogin(ctx, image) }
	for name, n := range d.here.Networks {
		if dryRun && !n.Shared {
			o.Replaced = append(o.Replaced, name)
		}
	}
	for name := range d.written.DisabledServices {
		o.Spared = append(o.Spared, d.deployed[name].Name)
	}
	result, err := stacks.Apply(ctx, d.cli, stack, o)
	if err != nil && strings.Contains(err.Error(), "with --prune") { // the manager's advice is for "stack deploy"
		err = errors.New(strings.ReplaceAll(err.Error(), "with --prune", "with --remove-orphans"))
	}
	return result, d.files.Locate(err)
}

// orphans returns the services of the stack that the project does not have in any profile.
func (d *facts) orphans() (names []string) {
	all := d.written.AllServices()
	for name, spec := range d.deployed {
		if _, found := all[name]; !found {
			names = append(names, spec.Name)
		}
	}
	slices.Sort(names)
	return names
}

// unsent returns the services that the deploy leaves out, and that may share their data with the others. A service that runs with a mount
// that the project has taken from it is not among them.
func (d *facts) unsent() (names []string) {
	for name, s := range d.written.DisabledServices {
		lost := func(m mount.Mount) bool {
			return !m.ReadOnly && m.Source != "" && !strings.HasPrefix(m.Target, label.OwnTargets) && !d.writes(s, m)
		}
		if c := d.deployed[name].TaskTemplate.ContainerSpec; c != nil && len(c.Mounts) > 0 && !slices.ContainsFunc(c.Mounts, lost) {
			names = append(names, d.deployed[name].Name)
		}
	}
	return names
}

// writes reports whether the project gives a service a writable mount that it was deployed with.
func (d *facts) writes(s types.ServiceConfig, m mount.Mount) bool {
	source := m.Source
	if o := m.VolumeOptions; source == d.KeptVolume(d.written, s, m.Target) {
		return true
	} else if o != nil && o.Labels[label.Directory] != "" {
		if source = composepaths.ExpandUser(o.Labels[label.Directory]); !filepath.IsAbs(source) {
			source = filepath.Join(d.written.WorkingDir, source)
		}
	}
	return len(s.VolumesFrom) > 0 || slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		anonymous := v.Source == "" && v.Target == m.Target
		return !v.ReadOnly && (anonymous || filepath.Clean(v.Source) == filepath.Clean(source) || d.written.Volumes[v.Source].Name == m.Source)
	})
}
