package dockercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/policy"
	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// AwaitResults replaces the waiting of Docker's commands that change services. Docker's own succeeds after a rollback, and never ends if
// tasks keep failing. there must be the CLI of these commands.
func AwaitResults(there *CLI, all []*cobra.Command) {
	for _, name := range []string{"create", "update", "scale", "rollback"} {
		AwaitResult(there, Find(Find(all, "service").Commands(), name))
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

// Timeout returns the value of that flag.
func Timeout(cmd *cobra.Command) (time.Duration, error) {
	switch timeout, err := cmd.Flags().GetDuration("timeout"); {
	case timeout < 0:
		return 0, errors.New("--timeout must not be negative")
	case timeout > 0 && cmd.Flags().Changed("detach") && IsSet(cmd, "detach"):
		return 0, errors.New("--timeout cannot be combined with --detach, which does not wait")
	default:
		return timeout, err
	}
}

// AwaitResult lets Docker's command run detached, and then waits for the services that it has changed.
func AwaitResult(there *CLI, cmd *cobra.Command) {
	run, timeout, flags := cmd.RunE, AddTimeoutFlag(cmd), cmd.Flags()
	var api *deployClient
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if _, err := Timeout(cmd); err != nil {
			return err
		}
		api = &deployClient{
			APIClient: there.Cli.Client(),
			wait:      !IsSet(cmd, "detach") || flags.Changed("timeout") && !flags.Changed("detach"),
			resolve:   flags.Changed("image") && !IsSet(cmd, "no-resolve-image"),
		}
		there.API = api
		flags.Lookup("timeout").Changed = false // "update --rollback" refuses flags that it does not know
		if api.wait {
			if err := flags.Set("detach", "true"); err != nil {
				return err
			}
		}
		err := run(cmd, args)
		if len(api.changes) == 0 || err != nil && cmd.Name() != "scale" { // scale goes on with its other arguments
			return err
		}
		return errors.Join(err, Waiting{Timeout: *timeout, Quiet: IsSet(cmd, "quiet")}.For(cmd.Context(), there, api.changes))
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

// Waiting says how a command waits.
type Waiting struct {
	Timeout time.Duration
	Quiet   bool
	// Stack is set if the changes are a deploy of that stack.
	Stack string
}

// For waits for the results of changes, and then for their network policy.
func (o Waiting) For(ctx context.Context, dockerCLI command.Cli, changes []rollout.Change) error {
	if len(changes) == 0 {
		return nil
	}
	var out io.Writer = dockerCLI.Out()
	if o.Quiet {
		out = io.Discard
	}
	began := time.Now()
	err := rollout.Waiter{
		API: dockerCLI.Client(), Timeout: o.Timeout, History: o.history(dockerCLI.Client()),
		Progress: func(line string) { fmt.Fprintln(out, terminal.Printable(line)) },
		Warn:     func(line string) { fmt.Fprintln(dockerCLI.Err(), "Warning: "+terminal.Printable(line)) },
		Refused: func(ctx context.Context, task string) string {
			return policy.RefusedTo(ctx, dockerCLI.Client(), task)
		},
	}.Wait(ctx, changes)
	if err != nil {
		return err
	}
	w := policy.Waiter{Daemon: dockerCLI.Client(), Timeout: policy.DefaultTimeout, Out: out, Err: dockerCLI.Err()}
	if o.Timeout > 0 {
		w.Timeout = max(0, o.Timeout-time.Since(began))
	}
	ids, labelled := []string{}, false
	for _, c := range changes {
		ids, labelled = append(ids, c.ID), labelled || c.Stored != nil && label.OfPolicy(c.Stored.Spec.Labels) != nil
	}
	return w.AfterDeploy(ctx, ids, labelled)
}

// history returns rollout.Waiter.History.
func (o Waiting) history(api client.APIClient) func(context.Context) ([]report.Deploy, error) {
	if o.Stack == "" {
		return nil
	}
	daemon := meshapi.New(api)
	return func(ctx context.Context) ([]report.Deploy, error) {
		return report.ListDeploys.For(o.Stack).Do(ctx, daemon)
	}
}

// IsSet reports whether a command has a boolean flag with the value true.
func IsSet(cmd *cobra.Command, flag string) bool {
	on, err := cmd.Flags().GetBool(flag)
	return err == nil && on
}

// deployClient records the changes that Docker's commands make to services.
type deployClient struct {
	client.APIClient
	wait bool
	// resolve makes updates look up the image's digest. "service update" of docker/cli 29 does not pass that option on.
	resolve bool
	changes []rollout.Change
}

// ServiceCreate implements client.APIClient.
func (c *deployClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	r, err := c.APIClient.ServiceCreate(ctx, o)
	if err == nil {
		c.record(ctx, r.ID, o.Spec, false)
	}
	return r, err
}

// ServiceUpdate implements client.APIClient.
func (c *deployClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	o.QueryRegistry = o.QueryRegistry || c.resolve
	r, err := c.APIClient.ServiceUpdate(ctx, id, o)
	if err == nil {
		c.record(ctx, id, o.Spec, o.Rollback == "previous")
	}
	return r, err
}

func (c *deployClient) record(ctx context.Context, id string, sent swarm.ServiceSpec, rollback bool) {
	if c.wait {
		c.changes = append(c.changes, rollout.Sent(ctx, c, id, sent, rollback))
	}
}
