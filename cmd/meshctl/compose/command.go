package compose

import (
	"bytes"
	"cmp"
	"context"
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
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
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
	// unsent is report.DraftRequest.Unsent.
	unsent []string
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
	if cmd.Name() == "config" {
		source.warn(s.Err(), it.ignored)
		return source.addLocation(it.print(s.Out()))
	}
	build, err := newStackBuild(s.Cli, cmd, it)
	if err == nil {
		err = it.pruneForSwarm()
	}
	if err != nil {
		return source.addLocation(err)
	}
	source.warn(s.Err(), it.ignored)
	it.printDifferences(s.Err())
	return s.apply(cmd, it, build, func() error { return docker(cmd, args) })
}

// apply checks a stack, builds its images, and deploys it with Docker's command.
func (s *stackCLI) apply(cmd *cobra.Command, it *stackConfig, build *stackBuild, docker func() error) error {
	ctx, api, source := cmd.Context(), s.Cli.Client(), it.source
	text, err := it.yaml(true)
	if err != nil {
		return err
	}
	if err := source.check(text); err != nil {
		return source.addLocation(err)
	}
	if err := cmp.Or(it.checkPolicy(ctx, api), it.checkHostPorts(ctx, api)); err != nil {
		return source.addLocation(err)
	}
	it.warnOfOptions(ctx, api, s.Err())
	if err := rollout.RequireHooks(ctx, api, it.anyHooks()); err != nil {
		return err
	}
	prune, _ := cmd.Flags().GetBool("prune")
	if err := build.checkGrants(ctx, text, prune); err != nil {
		return err
	}
	if text, err = build.run(ctx, text); err != nil {
		return err
	}
	if err := cmd.Flags().Lookup("compose-file").Value.(pflag.SliceValue).Replace([]string{"-"}); err != nil {
		return err
	}
	s.in = streams.NewIn(io.NopCloser(bytes.NewReader(text)))
	sent := &stackClient{APIClient: api, stack: source.stack, more: it.additions, warnings: s.Err()}
	s.API = sent
	return s.deploy(cmd, source.stack, func() error {
		err := source.addLocation(docker())
		if err != nil { // Docker's command ends at the first refusal. A deploy that passes needs no further request.
			err = cmp.Or(it.checkGrants(ctx, api, text, report.StackCheck{Refused: sent.refused, Prune: prune}), err)
		}
		return err
	})
}

// print writes the stack as `docker stack config` does, but so that a deploy of the output gives the same stack.
func (r *stackConfig) print(w io.Writer) error {
	text, err := r.yaml(!r.source.raw)
	if err != nil {
		return err
	}
	stack, err := r.source.reload(text)
	if err != nil {
		return err
	}
	out, err := readableYAML(stack, !r.source.raw)
	if err == nil {
		_, err = io.WriteString(w, r.restoreOrigins(out))
	}
	return err
}

// warn prints warnings about settings that have no effect or change.
func (s *composeSource) warn(w io.Writer, ignored []string) {
	s.warnOfValues(w)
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
