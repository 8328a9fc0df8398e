package dockercmd

import (
	"context"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/policy"
)

// Confirm makes a command wait until the access that it takes away is closed on all nodes. names returns the objects that it has changed.
func Confirm(dockerCLI command.Cli, cmd *cobra.Command, names func(args []string) []string) {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		began, detached := time.Now(), cmd.Flags().Changed("detach") && IsSet(cmd, "detach")
		if err := run(cmd, args); err != nil || detached || IsSet(cmd, "dry-run") {
			return err
		}
		timeout, _ := cmd.Flags().GetDuration("timeout") // not all commands have it
		return AwaitRevocations(cmd.Context(), dockerCLI, began, timeout, names(args))
	}
}

// AwaitRevocations is the wait of Confirm. The timeout counts from began, and may be zero.
func AwaitRevocations(ctx context.Context, dockerCLI command.Cli, began time.Time, timeout time.Duration, names []string) error {
	w := policy.Waiter{Daemon: dockerCLI.Client(), Timeout: policy.DefaultTimeout, Patient: timeout == 0, Err: dockerCLI.Err()}
	if timeout > 0 {
		w.Timeout = timeout - time.Since(began)
	}
	return w.AfterChange(ctx, began, names)
}

// Named returns the names for Confirm of a command whose arguments are objects of a kind.
func Named(kind string) func([]string) []string {
	return func(args []string) (names []string) {
		for _, arg := range args {
			if names = append(names, kind+"/"+arg); kind != "stack" {
				names = append(names, "id/"+arg)
			}
		}
		return names
	}
}
