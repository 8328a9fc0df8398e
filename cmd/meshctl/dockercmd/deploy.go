package dockercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/policies"
	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// AwaitResults replaces the waiting of Docker's commands that change services. Docker's own succeeds after a rollback, and never ends if
// tasks keep failing. there must be the CLI of these commands.
func AwaitResults(there *CLI, all []*cobra.Command) {
	for group, names := range map[string][]string{"service": {"create", "update", "scale", "rollback"}, "stack": {"deploy"}} {
		for _, name := range names {
			AwaitResult(there, Find(Find(all, group).Commands(), name))
		}
	}
	Confirm(there, Find(Find(all, "service").Commands(), "rm"), Named("service"))
	Confirm(there, Find(Find(all, "secret").Commands(), "rm"), Named("secret"))
	Confirm(there, Find(Find(all, "secret").Commands(), "create"), func(args []string) []string { return []string{"secret/" + args[0]} })
	Confirm(there, Find(Find(all, "swarm").Commands(), "update"), func([]string) []string { return []string{"swarm"} })
}

// AddTimeoutFlag adds --timeout to a command that waits for services.
func AddTimeoutFlag(cmd *cobra.Command) *time.Duration {
	return cmd.Flags().Duration("timeout", 0, "Wait at most this long for the result (default: as long as there is progress)")
}

// AwaitResult lets Docker's command run detached, and then waits for the services that it has changed.
func AwaitResult(there *CLI, cmd *cobra.Command) {
	run, timeout, flags := cmd.RunE, AddTimeoutFlag(cmd), cmd.Flags()
	var api *deployClient
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case *timeout < 0:
			return errors.New("--timeout must not be negative")
		case *timeout > 0 && flags.Changed("detach") && isSet(cmd, "detach"):
			return errors.New("--timeout cannot be combined with --detach, which does not wait")
		}
		api = &deployClient{
			APIClient: there.Cli.Client(), createWarnings: io.Discard,
			wait:    !isSet(cmd, "detach") || flags.Changed("timeout") && !flags.Changed("detach"),
			resolve: flags.Changed("image") && !isSet(cmd, "no-resolve-image"),
		}
		if cmd.Name() == "deploy" {
			api.createWarnings = there.Err()
		}
		there.API = api
		flags.Lookup("timeout").Changed = false // "update --rollback" refuses flags that it does not know
		if api.wait || isSet(cmd, "dry-run") {
			if err := flags.Set("detach", "true"); err != nil {
				return err
			}
		}
		err := run(cmd, args)
		if len(api.changes) == 0 || isSet(cmd, "dry-run") || err != nil && cmd.Name() != "scale" { // scale goes on with its other arguments
			return err
		}
		return errors.Join(err, Wait(cmd, there, *timeout, api.changes))
	}
	Confirm(there, cmd, func(args []string) []string {
		if kind := cmd.Parent().Name(); kind != "service" {
			return Named(kind)(args[:1])
		}
		var ids []string
		for _, c := range api.changes {
			ids = append(ids, "id/"+c.ID)
		}
		return ids
	})
}

// Wait waits for the results of changes, and then for their network policy. It prints the progress unless the command has --quiet.
func Wait(cmd *cobra.Command, dockerCLI command.Cli, timeout time.Duration, changes []rollout.Change) error {
	var out io.Writer = dockerCLI.Out()
	if isSet(cmd, "quiet") {
		out = io.Discard
	}
	began := time.Now()
	err := rollout.Waiter{
		API: dockerCLI.Client(), Timeout: timeout, History: historyOf(cmd, dockerCLI.Client(), changes),
		Progress: func(line string) { fmt.Fprintln(out, terminal.Printable(line)) },
		Warn:     func(line string) { fmt.Fprintln(dockerCLI.Err(), "Warning: "+terminal.Printable(line)) },
		Refused: func(ctx context.Context, task string) string {
			return policies.RefusedTo(ctx, dockerCLI.Client(), task)
		},
	}.Wait(cmd.Context(), changes)
	if err != nil || len(changes) == 0 {
		return err
	}
	w := policies.Waiter{Daemon: dockerCLI.Client(), Timeout: policies.DefaultTimeout, Out: out, Err: dockerCLI.Err()}
	if timeout > 0 {
		w.Timeout = max(0, timeout-time.Since(began))
	}
	ids, labelled := []string{}, false
	for _, c := range changes {
		ids, labelled = append(ids, c.ID), labelled || c.Stored != nil && label.OfPolicy(c.Stored.Spec.Labels) != nil
	}
	return w.AfterDeploy(cmd.Context(), ids, labelled)
}

// historyOf returns a function for rollout.Waiter.History, or nil if a command deploys no stack.
func historyOf(cmd *cobra.Command, api client.APIClient, changes []rollout.Change) func(context.Context) ([]report.Deploy, error) {
	if cmd.Name() != "deploy" && cmd.Parent().Name() != "stack" || len(changes) == 0 || changes[0].Stored == nil {
		return nil
	}
	path, daemon := report.StacksPath+changes[0].Stored.Spec.Labels[convert.LabelNamespace]+"/history", meshapi.New(api)
	return func(ctx context.Context) (all []report.Deploy, err error) {
		err = daemon.Get(ctx, path, nil, &all)
		return all, err
	}
}

// isSet reports whether a command has a boolean flag with the value true.
func isSet(cmd *cobra.Command, flag string) bool {
	on, err := cmd.Flags().GetBool(flag)
	return err == nil && on
}

// deployClient records the changes that Docker's commands make to services.
type deployClient struct {
	client.APIClient
	wait bool
	// resolve makes updates look up the image's digest. "service update" of docker/cli 29 does not pass that option on.
	resolve bool
	// createWarnings gets the warnings about new services, which "stack deploy" would drop.
	createWarnings io.Writer
	changes        []rollout.Change
}

// ServiceCreate implements client.APIClient.
func (c *deployClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	if err := c.require(ctx, o.Spec.Labels); err != nil {
		return client.ServiceCreateResult{}, err
	}
	r, err := c.APIClient.ServiceCreate(ctx, o)
	if err == nil {
		c.record(ctx, r.ID, o.Spec, false)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(c.createWarnings, warning)
	}
	return r, err
}

// ServiceUpdate implements client.APIClient.
func (c *deployClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	if err := c.require(ctx, o.Spec.Labels); err != nil {
		return client.ServiceUpdateResult{}, err
	}
	o.QueryRegistry = o.QueryRegistry || c.resolve
	r, err := c.APIClient.ServiceUpdate(ctx, id, o)
	if err == nil {
		c.record(ctx, id, o.Spec, o.Rollback == "previous")
	}
	return r, err
}

// require returns an error if a manager is too old for the labels of a service.
func (c *deployClient) require(ctx context.Context, labels map[string]string) error {
	return cmp.Or(rollout.RequireHooks(ctx, c, labels[label.PreStart]), rollout.RequirePolicy(ctx, c, labels))
}

// record reads the service back at once, because another command may change it while the rest of a stack is deployed.
func (c *deployClient) record(ctx context.Context, id string, sent swarm.ServiceSpec, rollback bool) {
	if !c.wait {
		return
	}
	change := rollout.Change{ID: id, Name: sent.Name, Rollback: rollback}
	if container := sent.TaskTemplate.ContainerSpec; container != nil && !rollback {
		change.Image = container.Image // Docker's client has added the tag and the digest in place
	}
	if found, err := c.ServiceInspect(ctx, id, client.ServiceInspectOptions{}); err == nil { // the wait tries again
		change.Name, change.Stored = found.Service.Spec.Name, &found.Service
	}
	c.changes = append(c.changes, change)
}
