package composecmd

import (
	"io"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/streams"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/deploy"
)

func (c composeStack) pull() *cobra.Command {
	var o deploy.PullOptions
	cmd := &cobra.Command{Use: "pull [OPTIONS] [SERVICE...]", Short: "Look for newer images, which the next up deploys", DisableFlagsInUseLine: true}
	cmd.Flags().BoolVarP(&o.Quiet, "quiet", "q", false, "Print only errors")
	cmd.Flags().BoolVar(&o.IncludeDeps, "include-deps", false, "Also look for those of the dependencies")
	cmd.Flags().BoolVar(&o.IgnoreFailures, "ignore-pull-failures", false, "Succeed even if an image is not found")
	cmd.Flags().BoolVar(&o.IgnoreBuildable, "ignore-buildable", false, "Leave out the services with a build section")
	cmd.RunE = func(cmd *cobra.Command, names []string) error { return c.project.Pull(cmd.Context(), c.cli, names, o) }
	return cmd
}

func (c composeStack) build() *cobra.Command {
	var o compose.BuildOptions
	cmd := &cobra.Command{Use: "build [OPTIONS] [SERVICE...]", Short: "Build images, which the next up deploys", DisableFlagsInUseLine: true}
	flags, output := cmd.Flags(), addOutputFlags(c.cli, cmd, &o.Quiet)
	flags.StringArrayVar(&o.Args, "build-arg", nil, "Set an argument of the Dockerfiles")
	flags.BoolVar(&o.NoCache, "no-cache", false, "Run all steps again")
	flags.BoolVar(&o.Pull, "pull", false, "Look for newer base images")
	flags.BoolVar(&o.WithDeps, "with-dependencies", false, "Also build those of the dependencies")
	flags.String("progress", "auto", progressUsage)
	for _, name := range []string{"parallel", "force-rm", "compress"} { // Compose ignores them too
		flags.Bool(name, true, "")
		flags.Lookup(name).Hidden = true
	}
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		return c.project.Build(cmd.Context(), output(), names, o)
	}
	return cmd
}

// addOutputFlags adds the flags of a command that may build. The result returns the CLI for it.
func addOutputFlags(dockerCLI command.Cli, cmd *cobra.Command, quiet *bool) func() command.Cli {
	cmd.Flags().BoolVarP(quiet, "quiet", "q", false, "Do not print the progress")
	plain := cmd.Flags().Bool("no-color", false, "Print the progress as plain text")
	return func() command.Cli {
		if *plain {
			return plainCLI{dockerCLI}
		}
		return dockerCLI
	}
}

// plainCLI hides that its messages go to a terminal.
type plainCLI struct{ command.Cli }

// Err implements command.Cli.
func (c plainCLI) Err() *streams.Out { return streams.NewOut(io.MultiWriter(c.Cli.Err())) }
