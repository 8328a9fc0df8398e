package terminal

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

var (
	// drawingCommands move the cursor themselves, and print no output of programs.
	drawingCommands = []string{
		"pull", "load", "cp", "stats", "swarm ca", "container cp", "container create", "container stats",
		"image import", "image load", "image pull", "image push",
	}
	// plainCommands print the output of programs, and would draw progress bars between it.
	plainCommands = []string{"run", "container run", "image build"}
)

// filterStreams puts a Filter before each stream that is a terminal, unless the user hands the terminal to a container.
func (t *CLI) filterStreams(cmd *cobra.Command) {
	on := func(flag string) bool { value, _ := cmd.Flags().GetBool(flag); return value }
	path := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	session := (cmd.Name() == "exec" || cmd.Name() == "run") && on("tty") && !on("no-tty") && t.In().IsTerminal()
	if t.attaches = cmd.Name() == "attach" || cmd.Name() == "start" && on("interactive"); session || slices.Contains(drawingCommands, path) {
		return
	}
	t.filtered = map[*streams.Out]*streams.Out{}
	for _, s := range []*streams.Out{t.Cli.Out(), t.Cli.Err()} {
		if f, run := (&Filter{To: s}), cmd.RunE; s.IsTerminal() && run != nil {
			t.filtered[s] = streams.NewOut(f)
			t.filtered[s].SetIsTerminal(!slices.Contains(plainCommands, path))
			cmd.RunE = func(cmd *cobra.Command, args []string) error { return cmp.Or(run(cmd, args), f.Flush()) }
		}
	}
	cmd.SetOut(t.Out())
}

// Out implements command.Cli.
func (t *CLI) Out() *streams.Out { return cmp.Or(t.filtered[t.Cli.Out()], t.Cli.Out()) }

// Err implements command.Cli.
func (t *CLI) Err() *streams.Out { return cmp.Or(t.filtered[t.Cli.Err()], t.Cli.Err()) }

// ContainerInspect removes the filters if the command is about to attach to a container with a terminal.
func (a terminalAPI) ContainerInspect(
	ctx context.Context, id string, o client.ContainerInspectOptions,
) (client.ContainerInspectResult, error) {
	r, err := a.APIClient.ContainerInspect(ctx, id, o)
	if c := r.Container.Config; a.cli.attaches && c != nil && c.Tty {
		a.cli.attaches, a.cli.filtered = false, nil
	}
	return r, err
}

// Unfiltered returns the result of CLI.Err without its Filter, for progress that is drawn in place. The caller escapes foreign text.
func Unfiltered(stderr *streams.Out) *streams.Out {
	if _, isFile := stderr.File(); stderr.IsTerminal() && !isFile {
		return streams.NewOut(os.Stderr)
	}
	return stderr
}
