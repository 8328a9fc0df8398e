package composecmd

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/google/shlex"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/oneoff"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// processFlags are the flags that Compose has for both run and exec.
type processFlags struct {
	noTTY, tty, interactive bool
	user, workdir           string
	env                     []string
}

func addProcessFlags(cmd *cobra.Command) *processFlags {
	p, flags := &processFlags{}, cmd.Flags()
	flags.SetInterspersed(false)
	flags.BoolVarP(&p.noTTY, "no-tty", "T", false, "Do not allocate a terminal")
	flags.BoolVar(&p.noTTY, "no-TTY", false, "")
	flags.Lookup("no-TTY").Hidden = true
	flags.BoolVarP(&p.tty, "tty", "t", true, "Allocate a terminal if the input and the output are one")
	flags.BoolVarP(&p.interactive, "interactive", "i", true, "Pass the standard input on")
	flags.StringArrayVarP(&p.env, "env", "e", nil, "Set an environment variable")
	flags.StringVarP(&p.user, "user", "u", "", "Run as this user")
	flags.StringVarP(&p.workdir, "workdir", "w", "", "Working directory in the container")
	return p
}

func (p *processFlags) terminal(dockerCLI command.Cli) bool {
	return p.tty && !p.noTTY && dockerCLI.In().IsTerminal() && dockerCLI.Out().IsTerminal()
}

func (p *processFlags) request(dockerCLI command.Cli, args []string) report.RunRequest {
	req := report.RunRequest{Command: args, User: p.user, WorkingDir: p.workdir, Stdin: p.interactive, Environment: map[string]string{}}
	if req.TTY = p.terminal(dockerCLI); req.TTY {
		height, width := dockerCLI.Out().GetTtySize()
		req.Height, req.Width = uint16(height), uint16(width)
	}
	for _, e := range p.env {
		name, value, set := strings.Cut(e, "=")
		if !set {
			value, set = os.LookupEnv(name)
		}
		if set {
			req.Environment[name] = value
		}
	}
	return req
}

// ServiceRun returns `service run`.
func ServiceRun(dockerCLI command.Cli) *cobra.Command {
	return runCommand(dockerCLI, func(ctx context.Context, name string, req report.RunRequest) error {
		return oneoff.Run(ctx, dockerCLI, name, req)
	})
}

// runCommand returns a command for one-off commands. run gets its first argument.
func runCommand(dockerCLI command.Cli, run func(context.Context, string, report.RunRequest) error) *cobra.Command {
	cmd := &cobra.Command{
		Use: "run [OPTIONS] SERVICE [COMMAND] [ARG...]", Short: "Run a one-off command in a new container of a service",
		Long: "Run a one-off command in a new container with the image, environment, secrets, networks, volumes and policy of a service.\n" +
			"The container gets no traffic, and is removed afterwards. The exit status is the command's, or 125 if that is unknown.",
		Args: cli.RequiresMinArgs(1), DisableFlagsInUseLine: true,
	}
	process := addProcessFlags(cmd)
	entrypoint := cmd.Flags().String("entrypoint", "", "Replace the entrypoint")
	cmd.Flags().Bool("rm", false, "Has no effect: the container is always removed")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req := process.request(dockerCLI, args[1:])
		if cmd.Flags().Changed("entrypoint") {
			words, err := shlex.Split(*entrypoint)
			if err != nil {
				return fmt.Errorf("--entrypoint: %w", err)
			}
			if at := label.CommentIn(*entrypoint); at != "" {
				fmt.Fprintln(dockerCLI.Err(), "Warning: --entrypoint: "+label.DroppedWords(at))
			}
			req.Entrypoint = append([]string{}, words...)
		}
		return run(cmd.Context(), args[0], req)
	}
	return cmd
}
