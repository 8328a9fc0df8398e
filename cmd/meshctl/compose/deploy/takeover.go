package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/meshd/report"
)

// checkContainers returns an error unless the deploy may take the place of Compose's containers on this node.
func (d *projectDeploy) checkContainers() error {
	for _, c := range d.here.Containers {
		switch _, chosen := d.written.Services[c.Service]; {
		case c.OneOff:
			return fmt.Errorf("nothing was changed, because Docker Compose runs a command in the container %s: wait for its end", c.Name)
		case c.Directory != "" && !composeapi.SameSource(c.Directory, d.written.WorkingDir) && !d.InPlace:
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
	if err == nil && (d.DryRun || len(d.here.Containers) > 0) {
		err = d.rehearse(ctx, move, stack)
	}
	running := slices.ContainsFunc(d.here.Containers, func(c composeapi.Container) bool { return c.Running })
	if err == nil && len(d.here.Containers) > 0 && len(d.deployed) == 0 {
		d.warnOfEngineSocket(ctx)
		err = d.checkPorts(ctx, stack)
	}
	switch {
	case err != nil:
		return err
	case d.DryRun:
		for _, c := range d.here.Containers {
			fmt.Fprintln(d.cli.Out(), terminal.Printable("replace container "+c.Name+" of Docker Compose"))
		}
		return deploy()
	}
	if running {
		hangUps := make(chan os.Signal, 1) // the command goes on if ssh drops, so that a failed deploy is still undone
		signal.Notify(hangUps, syscall.SIGHUP, syscall.SIGPIPE)
		defer signal.Stop(hangUps)
		fmt.Fprintln(d.cli.Out(), "Stopping the containers of Docker Compose")
	}
	api := meshapi.New(d.cli.Client())
	_, err = composeapi.Take.Call(ctx, api, move)
	if err == nil {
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
	_, failure := composeapi.Finish.Call(ctx, api, composeapi.Move{Project: move.Project, Node: move.Node})
	if len(d.here.Containers) > 0 && failure == nil {
		fmt.Fprintln(d.cli.Out(), `Docker Compose cannot start this project until "meshctl compose down". What its containers had outside of volumes is in the images before-meshd.`)
	}
	return errors.Join(err, failure)
}

// warnOfEngineSocket says what meshd cannot guard on a node whose docker command goes past it.
func (d *projectDeploy) warnOfEngineSocket(ctx context.Context) {
	if !meshapi.HasDockerSocket(ctx, d.cli.Client()) {
		fmt.Fprintln(d.cli.Err(), `Warning: docker does not go through meshd on this node. After the take-over, "docker stop" and `+
			`"docker compose stop" or "down" succeed and stop nothing, and a prune can remove the data of a stopped service. `+
			`"meshctl setup --docker-socket" prevents that.`)
	}
}

// checkPorts says which clients the published ports will treat in another way than Docker does.
func (d *projectDeploy) checkPorts(ctx context.Context, stack translate.Result) error {
	for _, c := range d.here.Containers {
		if len(c.OnlyIPv4) > 0 {
			fmt.Fprintln(d.cli.Err(), terminal.Printable(fmt.Sprintf("Warning: service %s listens for %s only over IPv4, so it will refuse the "+
				"clients of this node's IPv6 address. Let the program listen on :: as well.", c.Service, phrase.Some(c.OnlyIPv4, 3))))
		}
	}
	check := meshapi.RuleCheck{Node: d.Node}
	if d.IgnoreRules {
		check.Warnings = d.cli.Err()
	}
	for _, name := range slices.Sorted(maps.Keys(stack.Services)) {
		check.Services = append(check.Services, stack.Services[name].ServiceSpec)
	}
	return meshapi.New(d.cli.Client()).CheckRules(ctx, check)
}

// rehearse makes the checks of the node and of the manager before anything is stopped.
func (d *projectDeploy) rehearse(ctx context.Context, move composeapi.Move, stack translate.Result) error {
	_, err := composeapi.Check.Call(ctx, meshapi.New(d.cli.Client()), move)
	if err == nil && !d.DryRun {
		var result stacks.Result
		result, err = d.send(ctx, stack.Specs, true)
		if err == nil {
			err = checkFit(result.Plan)
		}
	}
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return nil
}

// checkFit returns an error for each service whose tasks would get no node.
func checkFit(plan report.Plan) (err error) {
	for _, o := range plan.Objects {
		for _, why := range slices.Sorted(maps.Keys(o.Unplaced)) {
			err = errors.Join(err, fmt.Errorf("service %s would not run: %s", o.Name, why))
		}
	}
	return err
}

// unhealthyAsBefore reports whether a deploy has only failed for health checks that did not pass under Compose either.
func (d *projectDeploy) unhealthyAsBefore(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok { //nolint:errorlint // all of them have to match
		return !slices.ContainsFunc(joined.Unwrap(), func(one error) bool { return !d.unhealthyAsBefore(one) })
	}
	unhealthy, ok := errors.AsType[rollout.UnhealthyError](err)
	return ok && slices.ContainsFunc(d.here.Containers,
		func(c composeapi.Container) bool { return c.Unhealthy && c.Service == d.local(unhealthy.Service) })
}

func undo(ctx context.Context, stack projects.Stack, node string, running bool) (err error) {
	if running {
		err = stack.Down(ctx, projects.DownOptions{})
	}
	if err == nil {
		_, err = composeapi.Return.Call(ctx, meshapi.New(stack.CLI.Client()), composeapi.Move{Project: stack.Name, Node: node, Start: true})
	}
	if err != nil {
		return fmt.Errorf(`the project is NOT back under Docker Compose: %w; run "meshctl compose down", and then "docker compose up -d"`, err)
	}
	if running {
		fmt.Fprintln(stack.CLI.Err(), "The take-over has failed, and Docker Compose runs the project as before.")
	}
	return nil
}
