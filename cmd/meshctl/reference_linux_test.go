package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/dashboard"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/manual"
	"github.com/meshd/meshd/test/support/generated"
)

// shellWord matches a word of an example, which may be in single quotes.
var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

func TestExamplesParse(t *testing.T) {
	for path, text := range manual.Examples() {
		shown := false
		for line := range strings.Lines(text) {
			words := shellWord.FindAllString(strings.TrimPrefix(strings.TrimSpace(line), "sudo "), -1)
			if len(words) == 0 || words[0] != "meshctl" {
				continue
			}
			if i := slices.IndexFunc(words, func(w string) bool { return strings.ContainsAny(w[:1], "<>|&") }); i >= 0 {
				words = words[:i]
			}
			cmd, err := parseExample(t, words[1:])
			if err != nil {
				t.Errorf("%s: %v", strings.TrimSpace(line), err)
			}
			for ; cmd != nil; cmd = cmd.Parent() {
				shown = shown || cmd.CommandPath() == path && cmd.Example == text
			}
		}
		if !shown {
			t.Errorf("%s does not show its examples, or none of them runs it", path)
		}
	}
	for _, wrong := range []string{"compose upp", "compose up --biuld", "node drain", "node drain --timeout soon node1", "explode"} {
		if _, err := parseExample(t, strings.Fields(wrong)); err == nil {
			t.Errorf("%q passes as an example", wrong)
		}
	}
}

// parseExample checks the flags and the number of arguments, without running the command.
func parseExample(t *testing.T, words []string) (*cobra.Command, error) {
	t.Helper()
	root, _ := newRoot(clitest.NewCLI(t))
	cmd, rest, err := root.Traverse(words)
	if err != nil {
		return nil, err
	}
	if err := cmd.ParseFlags(rest); err != nil {
		return nil, err
	}
	args := cmd.Flags().Args()
	if cmd.HasSubCommands() && len(args) > 0 {
		return nil, fmt.Errorf("%s has no command %s", cmd.CommandPath(), args[0])
	}
	if err := cmd.ValidateRequiredFlags(); err != nil {
		return nil, err
	}
	return cmd, cmd.ValidateArgs(args)
}

func TestReferenceIsCurrent(t *testing.T) {
	t.Setenv("MESHD_LAB", "")
	docker := &cobra.Command{Use: "meshctl"}
	docker.AddCommand(dockercmd.All(clitest.NewCLI(t))...)
	r := reference{dockers: map[string]*cobra.Command{}}
	walk(docker, func(cmd *cobra.Command) { r.dockers[cmd.CommandPath()] = cmd })
	root, _ := newRoot(clitest.NewCLI(t))
	for _, group := range root.Groups() {
		var links []string
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID && cmd.IsAvailableCommand() {
				links = append(links, fmt.Sprintf("[%s](#meshctl-%[1]s)", cmd.Name()))
			}
		}
		fmt.Fprintf(&r, "- %s: %s\n", group.Title, strings.Join(links, ", "))
	}
	for _, cmd := range root.Commands() {
		r.command(cmd, "##")
	}
	text := strings.ReplaceAll(r.String(), "`"+dashboard.Dir()+"`", "`/etc/meshd/dashboard` for root, otherwise `~/.config/meshd/dashboard`")
	generated.Section(t, "../../docs/commands.md", "cmd/meshctl", text)
}

func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

// reference is the text of docs/commands.md.
type reference struct {
	strings.Builder
	// dockers has Docker's unchanged commands by their paths.
	dockers map[string]*cobra.Command
}

// command writes the sections of a command and its subcommands. Subcommands that are unchanged from Docker share a table.
func (r *reference) command(cmd *cobra.Command, heading string) {
	if !cmd.IsAvailableCommand() {
		return
	}
	fmt.Fprintf(r, "\n%s %s\n\n%s.", heading, cmd.CommandPath(), strings.TrimSuffix(cmd.Short, "."))
	flags := r.ownFlags(cmd)
	switch docker := r.dockers[cmd.CommandPath()]; {
	case docker == nil && !cmd.HasSubCommands(), docker == nil && cmd.Long != "":
		usage := strings.TrimSuffix(cmd.UseLine(), " [flags]")
		long := strings.TrimSpace(strings.TrimPrefix(cmd.Long, cmd.Short+"."))
		fmt.Fprintf(r, "\n\n```text\n%s\n```\n", strings.TrimSpace(usage+"\n\n"+long))
	case docker != nil && flags != "":
		r.WriteString(" It has the flags of Docker's command, and also these:\n")
	case docker != nil && !cmd.HasSubCommands():
		r.WriteString(" It has the flags of Docker's command.\n")
	default:
		r.WriteString("\n")
	}
	if flags != "" {
		r.WriteString("\n" + generated.Header("flag", "effect") + flags)
	}
	if cmd.Example != "" {
		fmt.Fprintf(r, "\n```sh\n%s\n```\n", strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n")[1:])
	}
	var rows string
	var changed []*cobra.Command
	for _, sub := range cmd.Commands() {
		if r.dockers[sub.CommandPath()] == nil || r.ownFlags(sub) != "" || sub.Example != "" {
			changed = append(changed, sub)
		} else if sub.IsAvailableCommand() {
			rows += generated.Row("`"+cmd.Name()+" "+sub.Name()+"`", sub.Short)
		}
	}
	if rows != "" {
		r.WriteString("\n" + generated.Header("as in Docker", "purpose") + rows)
	}
	for _, sub := range changed {
		r.command(sub, "###")
	}
}

// ownFlags returns a table row for each flag of a command that Docker's command lacks.
func (r *reference) ownFlags(cmd *cobra.Command) (rows string) {
	docker := r.dockers[cmd.CommandPath()]
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden || docker != nil && docker.LocalFlags().Lookup(f.Name) != nil {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		usage = strings.NewReplacer("<", `\<`, "*", `\*`).Replace(usage)
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			usage += " (default `" + f.DefValue + "`)"
		}
		rows += generated.Row("`"+name+"`", usage)
	})
	return rows
}
