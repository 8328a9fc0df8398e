package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	cliflags "github.com/docker/cli/cli/flags"
	dockerversion "github.com/docker/cli/cli/version"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/machine"
	"github.com/meshd/meshd/cmd/meshctl/manual"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/version"
)

// defaultHost is the socket of meshd.
const defaultHost = "unix:///run/meshd/meshd.sock"

// run corresponds to docker's main function, without plugins, telemetry and aliases.
func run(ctx context.Context, args []string) error {
	setDockerVersion()
	dockerCLI, err := command.NewDockerCli(command.WithBaseContext(ctx))
	if err != nil {
		return err
	}
	top := newTopLevel(dockerCLI)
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

// topLevel sets the default host before the client is created.
type topLevel struct {
	*cli.TopLevelCommand
	opts *cliflags.ClientOptions
}

// Initialize hides the embedded method. As in docker, the order is: --host and --context,
// DOCKER_HOST, DOCKER_CONTEXT, the default. A context selected with `docker context use` is
// ignored, because it was selected for another program.
func (t topLevel) Initialize() error {
	chosen := len(t.opts.Hosts) > 0 || t.opts.Context != "" ||
		os.Getenv(client.EnvOverrideHost) != "" || os.Getenv(command.EnvOverrideContext) != ""
	if !chosen {
		t.opts.Hosts = []string{defaultHost}
	}
	host := os.Getenv(client.EnvOverrideHost)
	if len(t.opts.Hosts) > 0 {
		host = t.opts.Hosts[0]
	}
	if host != defaultHost || t.opts.Context != "" {
		return t.TopLevelCommand.Initialize()
	}
	watch := machine.NewUnitWatch(strings.TrimPrefix(defaultHost, "unix://"))
	return t.TopLevelCommand.Initialize(command.WithAPIClientOptions(client.WithDialContext(watch.Dial)))
}

func newTopLevel(dockerCLI *command.DockerCli) topLevel {
	root, opts := newRoot(dockerCLI)
	return topLevel{cli.NewTopLevelCommand(root, dockerCLI, opts, root.Flags()), opts}
}

// newRoot returns the root command with all subcommands.
func newRoot(docker *command.DockerCli) (*cobra.Command, *cliflags.ClientOptions) {
	dockerCLI := &terminal.CLI{Cli: docker}
	var files input.FlagFiles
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
			if err := dockercmd.CheckSupported(cmd, dockerCLI); err != nil {
				return err
			}
			return files.Decode(cmd)
		},
	}
	root.SetIn(dockerCLI.In())
	root.SetOut(dockerCLI.Out())
	root.SetErr(dockerCLI.Err())
	opts, _ := cli.SetupRootCommand(root)
	root.Version = version.Read().String()
	root.SetVersionTemplate("meshctl {{.Version}}\n")
	root.Flags().BoolP("version", "v", false, "Print version and commit, and quit")
	root.Annotations["additionalHelp"] = "Every command except dashboard, doctor, import, lab, net, setup, shutdown, task, node add and upgrade, service exec, service restart, volume release, and swarm backup, backups, level, restore and rotate-keys is Docker's own and uses meshd's API; the official docker client does the same with DOCKER_HOST=" + defaultHost
	deploying := &dockercmd.CLI{Cli: dockerCLI}
	dockers := dockercmd.All(deploying)
	extendNode(dockerCLI, dockers)
	extendService(dockerCLI, dockers)
	extendSwarm(dockerCLI, dockers)
	extendVolume(dockerCLI, dockers)
	dockercmd.WarnAboutManagers(dockerCLI, dockers)
	root.AddCommand(slices.DeleteFunc(dockers, func(c *cobra.Command) bool { return c.Name() == "stack" })...)
	root.AddCommand(dashboardCommand(dockerCLI), doctorCommand(dockerCLI), handOverCommand(), httpCommand(dockerCLI), importCommand(dockerCLI), compose.Command(deploying), labCommand(), manualCommand(), netCommand(dockerCLI), setupCommand(dockerCLI), shutdownCommand(dockerCLI), taskCommand(dockerCLI))
	dockercmd.AwaitResults(deploying, root.Commands())
	return root, opts
}

// manualCommand returns the command that writes the manual pages of the packages.
func manualCommand() *cobra.Command {
	return &cobra.Command{
		Use: "manual DIRECTORY", Short: "Write a manual page for each command into a directory", Args: cli.ExactArgs(1), Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error { return manual.Write(cmd.Root(), args[0]) },
	}
}

const formatUsage = `"table", "json", or a Go template for each row`
