package compose

import (
	"context"
	"fmt"
	"io"

	"github.com/docker/cli/cli/streams"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// deploy runs Docker's command on a draft, which is then stored or only shown.
func (s *stackCLI) deploy(cmd *cobra.Command, name string, docker func() error) error {
	ctx, stack := cmd.Context(), report.DraftRequest{Name: name, Unsent: s.unsent}
	send := func(drafting context.Context) error {
		cmd.SetContext(drafting)
		defer cmd.SetContext(ctx)
		return docker()
	}
	if dry, _ := cmd.Flags().GetBool("dry-run"); !dry {
		done, err := stacks.Deploy(ctx, s.Client(), stack, send)
		for _, object := range done.NewData {
			fmt.Fprintln(s.Out(), "Updated "+terminal.Printable(object))
		}
		for _, warning := range done.Warnings {
			fmt.Fprintln(s.Err(), "Warning: "+terminal.Printable(warning))
		}
		return err
	}
	s.out = streams.NewOut(io.Discard)
	plan, err := stacks.DryRun(ctx, s.Client(), stack, send)
	if err != nil {
		return err
	}
	return stacks.ShowDryRun(s.Cli, plan)
}
