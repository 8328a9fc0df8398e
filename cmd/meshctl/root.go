package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	cliflags "github.com/docker/cli/cli/flags"
	dockerversion "github.com/docker/cli/cli/version"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/access"
	"github.com/meshd/meshd/cmd/meshctl/alerts"
	"github.com/meshd/meshd/cmd/meshctl/backups"
	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/composecmd"
	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/cmd/meshctl/dashboard"
	"github.com/meshd/meshd/cmd/meshctl/devices"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/floating"
	"github.com/meshd/meshd/cmd/meshctl/forward"
	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/manual"
	"github.com/meshd/meshd/cmd/meshctl/policy"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/cmd/meshctl/web"
	"github.com/meshd/meshd/cmd/version"
)

// run corresponds to docker's main function, without plugins, telemetry and aliases.
func run(ctx context.Context, args []string) error {
	setDockerVersion()
	dockerCLI, err := command.NewDockerCli(command.WithBaseContext(ctx))
	if err != nil {
		return err
	}
	top := newTopLevel(dockerCLI)
	defer top.files.Close()
	top.SetArgs(args)
	root, rest, err := top.HandleGlobalFlags()
	if err != nil {
		return err
	}
	if err := top.Initialize(); err != nil {
		return err
	}
	root.SetArgs(rest)
	return root.ExecuteContext(ctx)
}

// setDockerVersion sets the version that Docker's packages show.
func setDockerVersion() {
	built := version.Read()
	dockerversion.Version, dockerversion.GitCommit, dockerversion.BuildTime = built.Version, built.Commit, built.Time
}

// topLevel selects the daemon before the client is created.
type topLevel struct {
	*cli.TopLevelCommand
	opts  *cliflags.ClientOptions
	files input.FlagFiles
	// local is set for commands that are about the machine where they run.
	local bool
}

// HandleGlobalFlags hides the embedded method.
func (t *topLevel) HandleGlobalFlags() (*cobra.Command, []string, error) {
	root, rest, err := t.TopLevelCommand.HandleGlobalFlags()
	t.local = len(rest) > 0 && slices.Contains([]string{"import", "setup", "shutdown"}, rest[0])
	return root, rest, err
}

// Initialize hides the embedded method.
func (t *topLevel) Initialize() error {
	return t.TopLevelCommand.Initialize(connect.Select(t.opts, t.local), command.WithAPIClientOptions(client.WithHTTPRequestHook(stacks.Redirect)))
}

func newTopLevel(dockerCLI *command.DockerCli) *topLevel {
	root, opts := newRoot(dockerCLI)
	t := &topLevel{TopLevelCommand: cli.NewTopLevelCommand(root, dockerCLI, opts, root.Flags()), opts: opts}
	prepare := root.PersistentPreRunE
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		if err := prepare(cmd, args); err != nil {
			return err
		}
		return t.files.Decode(cmd)
	}
	return t
}

// newRoot returns the root command with all subcommands.
func newRoot(docker *command.DockerCli) (*cobra.Command, *cliflags.ClientOptions) {
	dockerCLI := &terminal.CLI{Cli: docker}
	root := &cobra.Command{
		Use:                   "meshctl [OPTIONS] COMMAND [ARG...]",
		Short:                 "Manage a cluster of Docker Engines",
		SilenceUsage:          true,
		SilenceErrors:         true,
		TraverseChildren:      true,
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return command.ShowHelp(dockerCLI.Err())(cmd, args)
			}
			return fmt.Errorf("meshctl: unknown command: meshctl %s\n\nRun 'meshctl --help' for more information", args[0])
		},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			dockerCLI.Prepare(cmd)
			return dockercmd.CheckSupported(cmd, dockerCLI)
		},
	}
	root.SetIn(dockerCLI.In())
	root.SetOut(dockerCLI.Out())
	root.SetErr(dockerCLI.Err())
	opts, _ := cli.SetupRootCommand(root)
	root.Version = version.Read().String()
	root.SetVersionTemplate("meshctl {{.Version}}\n")
	root.Flags().BoolP("version", "v", false, "Print version and commit, and quit")
	deploying := &dockercmd.CLI{Cli: dockerCLI}
	dockers := dockercmd.All(deploying)
	extendContext(dockerCLI, dockers)
	images.Extend(dockerCLI, dockers)
	extendNode(dockerCLI, dockers)
	extendService(dockerCLI, dockers)
	extendSwarm(dockerCLI, dockers)
	volumes.Extend(dockerCLI, dockers)
	backups.Extend(dockerCLI, dockers)
	root.AddCommand(problemCommand(dockerCLI))
	root.AddCommand(forward.Command(dockerCLI, dockers))
	dockercmd.AddDataUpdates(deploying, dockers)
	dockercmd.WarnAboutManagers(dockerCLI, dockers)
	root.AddCommand(slices.DeleteFunc(dockers, func(c *cobra.Command) bool { return c.Name() == "stack" })...)
	root.AddCommand(dashboard.Command(dockerCLI), doctorCommand(dockerCLI), web.Command(dockerCLI), compose.Command(dockerCLI))
	root.AddCommand(manualCommand(), netCommand(dockerCLI), policy.Command(dockerCLI), shutdownCommand(dockerCLI), taskCommand(dockerCLI))
	root.AddCommand(floating.Command(dockerCLI), composecmd.New(dockerCLI))
	root.AddCommand(linuxCommands(dockerCLI)...)
	root.AddCommand(access.Command(dockerCLI), devices.Command(dockerCLI), alerts.Command(dockerCLI))
	dockercmd.AwaitResults(deploying, root.Commands())
	// These flags come after AwaitResults, so that they do not wait: the port may be gone then.
	access.AddAPIFlags(dockerCLI, dockercmd.Find(dockercmd.Find(root.Commands(), "swarm").Commands(), "update"))
	extendStack(dockerCLI, root.Commands())
	dockercmd.ShowAddresses(dockerCLI, root.Commands())
	groupCommands(root)
	manual.AddExamples(root)
	return root, opts
}
