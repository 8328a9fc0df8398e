package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/meshd/report"
)

func (c composeStack) run() *cobra.Command {
	var up compose.UpOptions
	cmd := runCommand(c.cli, func(ctx context.Context, service string, req *report.RunRequest) (string, error) {
		name, err := c.project.Name(ctx)
		if err == nil {
			req.Image, err = c.project.PrepareRun(ctx, c.cli, service, up)
		}
		return name + "_" + service, err
	})
	cmd.Long += "\n\nMissing dependencies are deployed first. If the service has replicas, they stay as they are, and the command\n" +
		"gets their settings."
	cmd.Flags().BoolVar(&up.NoDeps, "no-deps", false, "Do not deploy the dependencies of the service")
	cmd.Flags().BoolVar(&up.Build, "build", false, "Build the images first")
	return cmd
}
