package compose

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/streams"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/rollout"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// Command returns Docker's `stack`. `deploy` and `config` get the Compose files as this
// package loads them: with Docker's loader, or, if that fails, according to the Compose
// Specification. Names, labels and the order of creation are Docker's.
func Command(dockerCLI command.Cli) *cobra.Command {
	there := &stackCLI{CLI: dockercmd.CLI{Cli: dockerCLI}}
	stack := dockercmd.Find(dockercmd.All(there), "stack")
	for _, name := range []string{"deploy", "config"} {
		cmd := dockercmd.Find(stack.Commands(), name)
		run := cmd.RunE
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			return there.run(cmd, args, run)
		}
	}
	addBuildFlag(dockercmd.Find(stack.Commands(), "deploy"))
	return stack
}

// stackCLI replaces the input, output and client of Docker's commands.
type stackCLI struct {
	dockercmd.CLI
	in  *streams.In
	out *streams.Out
}

// In implements command.Cli.
func (s *stackCLI) In() *streams.In {
	if s.in == nil {
		return s.Cli.In()
	}
	return s.in
}

// Out implements command.Cli.
func (s *stackCLI) Out() *streams.Out {
	if s.out == nil {
		return s.Cli.Out()
	}
	return s.out
}

// run loads the Compose files and passes the result to Docker's command.
func (s *stackCLI) run(cmd *cobra.Command, args []string, docker func(*cobra.Command, []string) error) error {
	flag := cmd.Flags().Lookup("compose-file")
	files := flag.Value.(pflag.SliceValue)
	source := composeSource{names: files.GetSlice(), stack: strings.Join(args, "")}
	if raw, err := cmd.Flags().GetBool("skip-interpolation"); err == nil {
		source.raw = raw
	}
	if err := source.read(s.Cli.In()); err != nil {
		return err
	}
	if len(source.names) == 0 {
		return docker(cmd, args)
	}
	it, err := source.load(cmd.Context())
	if err != nil {
		return source.addLocation(err)
	}
	defer it.close()
	build, err := newStackBuild(s.Cli, cmd, it)
	if err != nil {
		return source.addLocation(err)
	}
	if cmd.Name() != "config" {
		if err := it.pruneForSwarm(); err != nil {
			return source.addLocation(err)
		}
	}
	source.warn(s.Err(), it.ignored)
	text, err := it.yaml(!source.raw)
	if err != nil {
		return err
	}
	if cmd.Name() != "config" {
		if err := source.check(text); err != nil {
			return source.addLocation(err)
		}
		if err := it.checkPolicy(cmd.Context(), s.Cli.Client()); err != nil {
			return source.addLocation(err)
		}
		it.warnOfOptions(cmd.Context(), s.Cli.Client(), s.Err())
		if err := rollout.RequireHooks(cmd.Context(), s.Cli.Client(), it.anyHooks()); err != nil {
			return err
		}
	}
	if text, err = build.run(cmd.Context(), text); err != nil {
		return err
	}
	if err := files.Replace([]string{"-"}); err != nil {
		return err
	}
	s.in = streams.NewIn(io.NopCloser(bytes.NewReader(text)))
	s.API = &stackClient{APIClient: s.Cli.Client(), stack: source.stack, more: it.additions, warnings: s.Err()}
	if cmd.Name() != "config" {
		return s.deploy(cmd, source.stack, func() error { return source.addLocation(docker(cmd, args)) })
	}
	var out bytes.Buffer
	s.out = streams.NewOut(&out)
	if err := docker(cmd, args); err != nil {
		return err
	}
	_, err = io.WriteString(s.Cli.Out(), it.restoreOrigins(out.String()))
	return err
}

// warn prints warnings about settings that have no effect or change.
func (s *composeSource) warn(w io.Writer, ignored []string) {
	for _, text := range s.allFiles() {
		for _, warning := range text.warnings {
			fmt.Fprintln(w, "Warning: "+terminal.Printable(warning))
		}
	}
	if names := s.onlyInDotEnv(); len(names) > 0 {
		fmt.Fprintf(w, "Warning: unlike Compose, a stack does not read .env; export these variables to use them: %s\n", terminal.Printable(strings.Join(names, ", ")))
	}
	if len(ignored) > 0 {
		slices.Sort(ignored)
		fmt.Fprintf(w, "Ignoring unsupported options: %s\n\n", terminal.Printable(strings.Join(slices.Compact(ignored), ", ")))
	}
}

// environ returns the environment of this process for Compose files.
func environ() map[string]string {
	env := map[string]string{}
	for _, e := range os.Environ() {
		if name, value, ok := strings.Cut(e, "="); ok && name != "" {
			env[name] = value
		}
	}
	return env
}
