// Package deploy brings a Compose project to the cluster: it has "up", "run" and "pull", and sends files again for "restart".
//
// This package is internal to meshd. Other modules should not import it.
//
// Up finds the project's mode (mode.go), builds and describes its images (assemble.go, images.go), keeps the data of running tasks
// (adopt.go) and of Docker Compose's containers (takeover.go), and ties services to their data (place.go). handback.go is the way back.
package deploy

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	composepaths "github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/compose-spec/compose-go/v2/utils"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Project is a project on its way to the cluster.
type Project struct{ compose.Options }

// UpOptions says what Up deploys, and how.
type UpOptions struct {
	// Services are deployed with their dependencies. The default is all services of the active profiles.
	Services []string
	// Idle lists those of Services that must only exist. They get 0 replicas, or stay untouched if they already have some.
	Idle  []string
	Scale map[string]int
	// Pull overrides pull_policy, unless it is empty.
	Pull    string
	Timeout time.Duration

	Build, NoBuild, NoDeps, ForceRecreate, RemoveOrphans, DryRun, Quiet bool
	// InPlace runs the project in its directory. TakeOver also stops the containers that Docker Compose runs there.
	InPlace, TakeOver bool
}

// projectDeploy is one call of Up.
type projectDeploy struct {
	UpOptions
	// written is the project before its translation, in which only the services to deploy are enabled.
	written *types.Project
	// deployed has the services of the stack, by their names in the project.
	deployed map[string]swarm.ServiceSpec
	// stopped lists those of them that have ended and are not restarted. As in Compose, Up starts them again.
	stopped []string

	cli   command.Cli
	files *compose.Options
	site
	facts translate.Facts
	// translated is the project with all active services after the last translation, and missing has the directories that it lacks.
	translated *types.Project
	missing    []string
	// inherited has the images that Compose has run, by service.
	inherited map[string]string
	// built has the images that were last built, by service.
	built map[string]string
	// undescribed lists the services whose images the manager cannot read, and oldManager is set if it can read none.
	undescribed []string
	oldManager  bool
}

// Up builds the missing images of the project, deploys it as a stack, and waits for the result.
func (o *Project) Up(ctx context.Context, dockerCLI command.Cli, up UpOptions) error {
	p, err := o.Load(ctx, up.Services...)
	if err != nil {
		return err
	}
	d := &projectDeploy{files: &o.Options, UpOptions: up, cli: dockerCLI}
	d.RemoveOrphans = d.RemoveOrphans || len(d.Idle) == 0 && utils.StringToBool(p.Environment["COMPOSE_REMOVE_ORPHANS"])
	if err := d.choose(ctx, dockerCLI.Client(), p); err != nil || len(d.written.Services) == 0 {
		return err
	}
	stack, err := d.assemble(ctx, p)
	if err != nil {
		return err
	}
	defer stack.Close()
	d.printMode()
	stack.PrintNotes(dockerCLI.Err())
	if names := d.orphans(); len(names) > 0 && !d.RemoveOrphans && !utils.StringToBool(p.Environment["COMPOSE_IGNORE_ORPHANS"]) {
		fmt.Fprintf(dockerCLI.Err(), "Warning: these services are not in the project, and stay until you add --remove-orphans: %s\n", terminal.Printable(strings.Join(names, ", ")))
	}
	if err := d.adoptAll(ctx); err != nil {
		return err
	}
	err = d.takingOver(ctx, func() error { return d.run(ctx, dockerCLI, stack) })
	if err == nil && !d.DryRun && d.revealsVolumes(ctx) {
		up.Build, up.ForceRecreate, up.Pull = false, false, types.PullPolicyMissing
		return o.Up(ctx, dockerCLI, up)
	}
	return err
}

// choose reads the stack, and selects the services to deploy.
func (d *projectDeploy) choose(ctx context.Context, api client.APIClient, p *types.Project) (err error) {
	dependencies := types.IncludeDependencies
	if d.NoDeps {
		dependencies = types.IgnoreDependencies
	}
	if d.written, err = p.WithSelectedServices(d.Services, dependencies); err != nil {
		return err
	}
	if len(d.written.Services) == 0 {
		return errors.New("no service selected: name one, or enable its profile with --profile")
	}
	for name, n := range d.Scale {
		if _, found := d.written.Services[name]; !found || n < 0 {
			return fmt.Errorf("--scale %s=%d: it needs one of the services to deploy, and a number that is not negative", name, n)
		}
		if deploy := d.written.Services[name].Deploy; n > 0 && deploy != nil && deploy.Labels[label.Scale] != "" {
			return fmt.Errorf(`--scale %s=%d: the service follows its load: change its label %s, or use "meshctl service scale"`, name, n, label.Scale)
		}
	}
	list, err := api.ServiceList(ctx, client.ServiceListOptions{Status: true, Filters: client.Filters{}.Add("label", convert.LabelNamespace+"="+p.Name)})
	d.deployed = map[string]swarm.ServiceSpec{}
	for _, s := range list.Items {
		name := d.local(s.Spec.Name)
		d.deployed[name] = s.Spec
		if ended, err := hasStopped(ctx, api, s); err != nil {
			return err
		} else if ended || stopped.Is(&s.Spec) {
			d.stopped = append(d.stopped, name)
		}
		if slices.Contains(d.Idle, name) && !hasReplicas(s.Spec, 0) {
			d.written = d.written.WithServicesDisabled(name)
		}
	}
	return err
}

// hasStopped reports whether all tasks of a service have ended for good, although it is not meant to run once.
func hasStopped(ctx context.Context, api client.APIClient, s swarm.Service) (bool, error) {
	if n := s.ServiceStatus; n == nil || n.RunningTasks > 0 || n.DesiredTasks == 0 || s.JobStatus != nil || s.Spec.Labels[label.Once] == "true" {
		return false, nil
	}
	tasks, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", s.ID)})
	replicas := slices.DeleteFunc(tasks.Items, func(t swarm.Task) bool { return t.Labels[label.PreStart]+t.Labels[label.OneOff] != "" })
	live := func(t swarm.Task) bool { return tasklife.Before(t.Status.State, swarm.TaskStateComplete) }
	return len(replicas) > 0 && !slices.ContainsFunc(replicas, live), err
}

// run passes the stack through "stack deploy".
func (d *projectDeploy) run(ctx context.Context, dockerCLI command.Cli, stack *compose.Stack) error {
	api := &projectClient{APIClient: dockerCLI.Client(), deploy: d}
	waiting := &dockercmd.CLI{Cli: &dockercmd.CLI{Cli: dockerCLI, API: api}}
	cmd := stack.Apply(waiting, d.unsent())
	apply := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := apply(cmd, args)
		if err == nil || d.DryRun {
			api.printInterruptions(dockerCLI.Err())
		}
		return err
	}
	dockercmd.AwaitResult(waiting, cmd)
	cmd.Flags().Bool("dry-run", d.DryRun, "")
	cmd.SetContext(ctx)
	if err := cmd.ParseFlags([]string{
		"--detach=false", "--with-registry-auth", "--resolve-image=changed",
		fmt.Sprint("--prune=", d.RemoveOrphans), fmt.Sprint("--quiet=", d.Quiet), fmt.Sprint("--timeout=", d.Timeout),
	}); err != nil {
		return err
	}
	return cmd.RunE(cmd, []string{d.written.Name})
}

// orphans returns the services of the stack that the project does not have in any profile.
func (d *projectDeploy) orphans() (names []string) {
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
func (d *projectDeploy) unsent() (names []string) {
	for name, s := range d.written.DisabledServices {
		lost := func(m mount.Mount) bool {
			return !m.ReadOnly && m.Source != "" && !strings.HasPrefix(m.Target, "/dev/.mesh-") && !d.writes(s, m)
		}
		if c := d.deployed[name].TaskTemplate.ContainerSpec; c != nil && len(c.Mounts) > 0 && !slices.ContainsFunc(c.Mounts, lost) {
			names = append(names, d.deployed[name].Name)
		}
	}
	return names
}

// writes reports whether the project gives a service a writable mount that it was deployed with.
func (d *projectDeploy) writes(s types.ServiceConfig, m mount.Mount) bool {
	source := m.Source
	if o := m.VolumeOptions; source == d.facts.KeptVolume(d.written, s, m.Target) {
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

// local returns the name that a service has in the project.
func (d *projectDeploy) local(name string) string {
	return strings.TrimPrefix(name, d.written.Name+"_")
}

func hasReplicas(spec swarm.ServiceSpec, n uint64) bool {
	r := spec.Mode.Replicated
	return r != nil && r.Replicas != nil && *r.Replicas == n
}
