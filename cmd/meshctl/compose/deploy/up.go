// Package deploy deploys a Compose project to the cluster. It does the work of "meshctl compose up", "run" and "pull", and sends changed
// files again for "restart".
//
// Up has four steps:
//
//   - It loads the project.
//   - It gathers facts about the cluster and the images (facts.go, mode.go, images.go).
//   - It translates the project and the facts to the specs of a stack (specs.go, place.go).
//   - It applies the specs (apply.go). This step keeps the data of running tasks (adopt.go) and of Docker Compose's containers
//     (takeover.go, move.go).
//
// HandBack returns a project to Docker Compose.
package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/compose-spec/compose-go/v2/utils"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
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
	// WithRegistryAuth stores the user's logins in the cluster also for public images.
	WithRegistryAuth bool
	// IgnoreRules lets a take-over go on although firewall rules will change their effect.
	IgnoreRules bool
	// beside keeps the data of the files that other replicas have, because new data would replace these.
	beside bool
}

// projectDeploy is one call of Up.
type projectDeploy struct {
	facts
	cli   command.Cli
	files *compose.Options
	// logins has the results of storedLogin, by image.
	logins map[string]string
}

// Up builds the missing images of the project, deploys it as a stack, and waits for the result.
func (o *Project) Up(ctx context.Context, cli command.Cli, up UpOptions) error {
	d, err := o.load(ctx, cli, up)
	if err != nil || len(d.written.Services) == 0 {
		return err
	}
	if err := d.gather(ctx); err != nil {
		return err
	}
	stack, err := d.translate()
	if err != nil {
		return o.Locate(err)
	}
	if err := d.apply(ctx, stack); err != nil || d.DryRun || !d.revealsVolumes(ctx) {
		return err
	}
	up.Build, up.ForceRecreate, up.Pull = false, false, types.PullPolicyMissing
	return o.Up(ctx, cli, up)
}

// load reads the project and its stack, and chooses the services to deploy.
func (o *Project) load(ctx context.Context, cli command.Cli, up UpOptions) (*projectDeploy, error) {
	p, err := o.Load(ctx, up.Services...)
	if err != nil {
		return nil, err
	}
	o.WarnOfCommands(cli.Err())
	up.RemoveOrphans = up.RemoveOrphans || len(up.Idle) == 0 && utils.StringToBool(p.Environment["COMPOSE_REMOVE_ORPHANS"])
	d := &projectDeploy{facts: facts{UpOptions: up, loaded: p, Facts: translate.Facts{Disk: o.Disk()}}, cli: cli, files: &o.Options}
	return d, cmp.Or(o.CheckLoaded(p), o.CheckOrigin(ctx, cli.Client()), d.choose(ctx, cli.Client(), p))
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
		name := stacks.ShortName(p.Name, s.Spec)
		d.deployed[name] = s.Spec
		if s.ServiceStatus != nil && s.ServiceStatus.RunningTasks > 0 {
			d.running = append(d.running, s.Spec.TaskTemplate.ContainerSpec.Image)
		}
		if ended, err := hasStopped(ctx, api, s); err != nil {
			return err
		} else if ended || stopped.Is(&s.Spec) {
			d.stopped = append(d.stopped, name)
		}
		if slices.Contains(d.Idle, name) && !isScaledToZero(s.Spec) {
			d.written = d.written.WithServicesDisabled(name)
		}
	}
	return err
}

// hasStopped reports whether all tasks of a service have ended for good, although it is not meant to run once.
func hasStopped(ctx context.Context, api client.APIClient, s swarm.Service) (bool, error) {
	if n := s.ServiceStatus; n == nil || n.RunningTasks > 0 || n.DesiredTasks == 0 || s.JobStatus != nil ||
		label.IsOn(s.Spec.Labels[label.Once]) {
		return false, nil
	}
	tasks, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", s.ID)})
	replicas := slices.DeleteFunc(tasks.Items, func(t swarm.Task) bool { return t.Labels[label.PreStart]+t.Labels[label.OneOff] != "" })
	live := func(t swarm.Task) bool { return tasklife.Before(t.Status.State, swarm.TaskStateComplete) }
	return len(replicas) > 0 && !slices.ContainsFunc(replicas, live), err
}

// local returns the name that a service has in the project.
func (d *facts) local(name string) string {
	for short := range d.written.AllServices() {
		if stacks.ServiceName(d.written.Name, short) == name {
			return short
		}
	}
	return strings.TrimPrefix(name, d.written.Name+"_")
}

func isScaledToZero(spec swarm.ServiceSpec) bool {
	r := spec.Mode.Replicated
	return r != nil && r.Replicas != nil && *r.Replicas == 0
}
