// Package composecmd declares the commands and flags of "meshctl compose", and those that "meshctl service" and "meshctl stack" share with
// it. The packages compose, deploy and projects do the work.
package composecmd

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/deploy"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
)

// New returns the commands that run a Compose project as a stack.
func New(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{Use: "compose", Short: "Run a Compose project as a stack", Args: cli.NoArgs, RunE: command.ShowHelp(dockerCLI.Err())}
	project := &deploy.Project{Options: compose.Options{Stdin: cmd.InOrStdin}}
	project.AddFlags(cmd.Flags()) // they precede the subcommand, because "logs -f" and "run -p" mean other things
	cmd.AddCommand(composeUpCommand(dockerCLI, project), composeConfigCommand(dockerCLI, project))
	cmd.AddCommand(composeStack{dockerCLI, project}.commands()...)
	completeCompose(cmd)
	return cmd
}

func composeUpCommand(dockerCLI command.Cli, project *deploy.Project) *cobra.Command {
	cmd := &cobra.Command{Use: "up [OPTIONS] [SERVICE...]", Short: "Build and deploy the project, and wait until it runs", DisableFlagsInUseLine: true}
	cmd.ValidArgsFunction = completeProjectServices(project)
	var o deploy.UpOptions
	flags := cmd.Flags()
	flags.BoolP("detach", "d", false, "Leave the services running in the background (always on)")
	flags.Bool("wait", false, "Wait until the services run and are healthy (always on)")
	flags.Bool("quiet-pull", false, "Do not print the progress of pulls (always on)")
	flags.BoolVar(&o.Build, "build", false, "Also build the images that were built before")
	flags.BoolVar(&o.NoBuild, "no-build", false, "Do not build missing images")
	flags.BoolVar(&o.NoDeps, "no-deps", false, "Do not deploy the dependencies of the named services")
	flags.BoolVar(&o.ForceRecreate, "force-recreate", false, "Replace tasks even if nothing has changed")
	flags.BoolVar(&o.WithRegistryAuth, "with-registry-auth", false, "Store your registry logins in the cluster, also for public images")
	flags.BoolVar(&o.RemoveOrphans, "remove-orphans", false, "Remove the stack's services that are not in the project")
	flags.BoolVar(&o.InPlace, "in-place", false, "Mount the project's directory on this node, instead of sending its files")
	flags.BoolVar(&o.TakeOver, "take-over", false, "Replace the containers that Docker Compose runs here, and keep their data")
	flags.BoolVar(&o.IgnoreRules, meshapi.IgnoreRulesFlag, false, meshapi.IgnoreRulesUsage)
	flags.BoolVar(&o.DryRun, "dry-run", false, stacks.DryRunUsage)
	flags.StringToIntVar(&o.Scale, "scale", nil, "Set the number of replicas, as `SERVICE=NUMBER`")
	flags.StringVar(&o.Pull, "pull", "policy", `When to look for a newer image ("always", "missing", "never", "policy")`)
	seconds := flags.Uint32("wait-timeout", 0, "Wait at most this many `seconds` (default: as long as there is progress)")
	output := addOutputFlags(dockerCLI, cmd, &o.Quiet)
	keep := flags.Bool("no-recreate", false, "Only start stopped services and deploy missing ones")
	for _, other := range []string{"force-recreate", "build", "scale", "remove-orphans", "dry-run", "in-place", "wait-timeout"} {
		cmd.MarkFlagsMutuallyExclusive("no-recreate", other)
	}
	cmd.MarkFlagsMutuallyExclusive("build", "no-build")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, name := range []string{"detach", "wait", "quiet-pull"} {
			if on, _ := flags.GetBool(name); !on && flags.Changed(name) {
				return fmt.Errorf("--%s cannot be turned off", name)
			}
		}
		switch o.Pull {
		case "always", "missing", "never":
		case "policy":
			o.Pull = ""
		default:
			return fmt.Errorf("--pull: %q is not one of always, missing, never, policy", o.Pull)
		}
		o.Services, o.Timeout = args, time.Duration(*seconds)*time.Second
		if *keep {
			return composeStack{output(), project}.upMissing(cmd.Context(), o)
		}
		return project.Up(cmd.Context(), output(), o)
	}
	return cmd
}

func composeConfigCommand(dockerCLI command.Cli, project *deploy.Project) *cobra.Command {
	cmd := &cobra.Command{Use: "config [OPTIONS] [SERVICE...]", Short: "Print the project with its files merged and its variables filled in", DisableFlagsInUseLine: true}
	cmd.ValidArgsFunction = completeProjectServices(project)
	var o compose.ConfigOptions
	flags, lists := cmd.Flags(), []string{"services", "volumes", "networks", "images", "profiles"}
	for _, list := range lists {
		flags.Bool(list, false, "Print only the names of the "+list)
	}
	quiet := flags.BoolP("quiet", "q", false, "Only check the files")
	flags.StringVar(&o.Format, "format", "yaml", `"yaml" or "json"`)
	flags.BoolVar(&o.NoInterpolate, "no-interpolate", false, "Do not fill in variables")
	cmd.MarkFlagsMutuallyExclusive(append([]string{"format"}, lists...)...)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, list := range lists {
			if on, _ := flags.GetBool(list); on {
				o.List = list
			}
		}
		if o.Services = args; o.NoInterpolate && (len(args) > 0 || o.List != "") {
			return errors.New("--no-interpolate prints only the whole project")
		}
		text, err := project.Config(cmd.Context(), o)
		if err == nil && !o.NoInterpolate && o.List == "" { // the others print no split command
			project.WarnOfCommands(dockerCLI.Err())
		}
		if err == nil && !*quiet {
			_, err = io.WriteString(dockerCLI.Out(), text)
		}
		return err
	}
	return cmd
}

// completeProjectServices completes the names of the services in the project's files.
func completeProjectServices(project *deploy.Project) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		if p, err := project.Load(cmd.Context()); err == nil {
			names = append(p.ServiceNames(), p.DisabledServiceNames()...)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
