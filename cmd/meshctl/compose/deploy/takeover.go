package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/projects"
	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/orchestrator/protocol/project"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// checkContainers returns an error unless the deploy may take the place of Compose's containers on this node.
func (d *projectDeploy) checkContainers() error {
	for _, c := range d.here.Containers {
		switch _, chosen := d.written.Services[c.Service]; {
		case c.OneOff:
			return fmt.Errorf("nothing was changed, because Docker Compose runs a command in the container %s: wait for its end", c.Name)
		case c.Directory != "" && !sameFile(c.Directory, d.written.WorkingDir) && !d.InPlace:
			return fmt.Errorf("nothing was changed, because Docker Compose has run project %s in %s: run this command there, or add --in-place", d.written.Name, c.Directory)
		case c.Running && len(d.deployed) > 0:
			return fmt.Errorf(`nothing was changed, because both Docker Compose and the cluster have project %s: stop the container %s, or run "meshctl compose down" and then take it over`,
				d.written.Name, c.Name)
		case c.Running && !d.TakeOver:
			return fmt.Errorf(`nothing was changed, because Docker Compose still runs project %s here. "meshctl compose up --take-over" stops its containers, `+
				"keeps their data, and starts them again if the deploy fails", d.written.Name)
		case c.Running && !chosen:
			return fmt.Errorf("nothing was changed, because no service would take the place of the container %s: add its --profile or its file, or stop it", c.Name)
		}
	}
	return nil
}

// takingOver calls deploy while the node of a project in place keeps Compose away. If a first deploy fails, Compose gets the project back.
func (d *projectDeploy) takingOver(ctx context.Context, stack translate.Result, deploy func() error) error {
	if d.Node == "" {
		return deploy()
	}
	move, err := d.planMove(stack)
	switch {
	case err != nil:
		return err
	case d.DryRun:
		for _, c := range d.here.Containers {
			fmt.Fprintln(d.cli.Out(), terminal.Printable("replace container "+c.Name+" of Docker Compose"))
		}
		if len(d.deployed) == 0 && slices.ContainsFunc(slices.Collect(maps.Values(d.here.Networks)), func(n project.Network) bool { return !n.Shared }) { // Compose's networks still have the names
			fmt.Fprintln(d.cli.Out(), "create services", strings.Join(d.written.ServiceNames(), ", "))
			return cli.StatusError{StatusCode: 2}
		}
		return deploy()
	}
	running := slices.ContainsFunc(d.here.Containers, func(c project.Container) bool { return c.Running })
	if running {
		fmt.Fprintln(d.cli.Out(), "Stopping the containers of Docker Compose")
	}
	if err = ask(ctx, d.cli, project.CallTake, move, nil); err == nil {
		err = deploy()
	} else if len(d.deployed) > 0 {
		return err
	}
	if err != nil && ctx.Err() != nil && running {
		err = errors.New("the take-over was interrupted")
	}
	ctx = context.WithoutCancel(ctx)
	if err != nil && len(d.deployed) == 0 && !d.unhealthyAsBefore(err) {
		stack := projects.Stack{CLI: d.cli, Name: move.Project}
		if stored, _ := stack.Services(ctx); running || len(stored) == 0 {
			return errors.Join(err, undo(ctx, stack, move.Node, running))
		}
	}
	failure := ask(ctx, d.cli, project.CallFinish, project.Move{Project: move.Project, Node: move.Node}, nil)
	if len(d.here.Containers) > 0 && failure == nil {
		fmt.Fprintln(d.cli.Out(), `Docker Compose cannot start this project until "meshctl compose down". What its containers had outside of volumes is in the images before-meshd.`)
	}
	return errors.Join(err, failure)
}

// unhealthyAsBefore reports whether a deploy has only failed for health checks that did not pass under Compose either.
func (d *projectDeploy) unhealthyAsBefore(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // all of them have to match
		return !slices.ContainsFunc(joined.Unwrap(), func(one error) bool { return !d.unhealthyAsBefore(one) })
	}
	unhealthy, ok := errors.AsType[rollout.UnhealthyError](err)
	return ok && slices.ContainsFunc(d.here.Containers, func(c project.Container) bool { return c.Unhealthy && c.Service == d.local(unhealthy.Service) })
}

func undo(ctx context.Context, stack projects.Stack, node string, running bool) (err error) {
	if running {
		err = stack.Down(ctx, projects.DownOptions{})
	}
	if err == nil {
		err = ask(ctx, stack.CLI, project.CallReturn, project.Move{Project: stack.Name, Node: node, Start: true}, nil)
	}
	if err != nil {
		return fmt.Errorf(`the project is NOT back under Docker Compose: %w; run "meshctl compose down", and then "docker compose up -d"`, err)
	}
	if running {
		fmt.Fprintln(stack.CLI.Err(), "The take-over has failed, and Docker Compose runs the project as before.")
	}
	return nil
}

// planMove returns the request that takes the project from Compose.
func (d *projectDeploy) planMove(stack translate.Result) (project.Move, error) {
	p := d.written
	move := project.Move{Project: p.Name, Node: d.Node, Stop: d.TakeOver, Shared: slices.Collect(maps.Keys(d.Shared)), Missing: stack.Missing, Rename: map[string]string{}}
	for name, n := range d.here.Networks {
		if n.Shared {
			move.Shared = append(move.Shared, name)
		}
	}
	for name, s := range p.AllServices() {
		for slot := 1; slot <= max(1, s.GetScale()); slot++ {
			c := project.Container{Name: cmp.Or(s.ContainerName, fmt.Sprintf("%s-%s-%d", p.Name, name, slot)), Service: name, Slot: slot, Tag: d.composeImage(s)}
			if _, chosen := p.Services[name]; chosen {
				c.Image, c.Mounts = d.Images[name].Ref, mountsOf(stack.Project, c)
				maps.DeleteFunc(c.Mounts, func(target, source string) bool { return source != d.keptVolume(c, target) })
			}
			move.Containers = append(move.Containers, c)
		}
	}
	for _, c := range d.here.Containers {
		if err := d.matchMounts(c, mountsOf(stack.Project, c), move.Rename); err != nil {
			return move, err
		}
	}
	return move, d.checkNames(move.Node, move.Rename)
}

// matchMounts adds the anonymous volumes of a container to rename. It returns an error if the container runs with data that its service
// would not get, as with other files or variables.
func (d *projectDeploy) matchMounts(c project.Container, next, rename map[string]string) error {
	for target, source := range c.Mounts {
		named := slices.ContainsFunc(slices.Collect(maps.Values(d.written.Volumes)), func(v types.VolumeConfig) bool { return v.Name == next[target] })
		switch {
		case sameFile(source, next[target]):
		case volumes.Anonymous(source) && next[target] != "" && !named && !path.IsAbs(next[target]):
			rename[source] = next[target]
		case c.Running:
			return fmt.Errorf("nothing was changed, because the container %s has %s at %s, which service %s would not get: use the same files and variables as with Docker Compose",
				c.Name, source, target, c.Service)
		case volumes.Anonymous(source):
			rename[source] = cmp.Or(rename[source], d.keptVolume(c, target))
		}
	}
	return d.checkNames(d.Node, c.Mounts)
}

// mountsOf returns the sources of the mounts that the task for a container gets, by target.
func mountsOf(p *types.Project, c project.Container) map[string]string {
	sources := map[string]string{}
	for _, v := range p.Services[c.Service].Volumes {
		sources[path.Clean(v.Target)] = strings.Replace(cmp.Or(p.Volumes[v.Source].Name, v.Source), translate.Slot, strconv.Itoa(c.Slot), 1)
	}
	return sources
}

func (d *projectDeploy) keptVolume(c project.Container, target string) string {
	s := d.written.AllServices()[c.Service]
	s.Name = c.Service // it may have left the project
	return strings.Replace(d.KeptVolume(d.written, s, target), translate.Slot, strconv.Itoa(c.Slot), 1)
}
