package main

import (
	_ "embed"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

// inventory lists the commands of the official client. Its first lines contain the version.
//
//go:embed testdata/inventory.txt
var inventory string

// officialCommand is a command of the official client, parsed from a line of the inventory.
type officialCommand struct {
	path    []string
	aliases []string
	flags   []string // name[/shorthand]:type
}

func officialCommands(t *testing.T) []officialCommand {
	t.Helper()
	var all []officialCommand
	for line := range strings.Lines(inventory) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		head, flags, ok := strings.Cut(line, ":")
		if !ok {
			t.Fatalf("no command in line %q", line)
		}
		path, aliases, _ := strings.Cut(head, " (")
		c := officialCommand{path: strings.Fields(strings.TrimPrefix(path, ".")), flags: strings.Fields(flags)}
		if aliases != "" {
			c.aliases = strings.Split(strings.TrimSuffix(aliases, ")"), ", ")
		}
		all = append(all, c)
	}
	return all
}

// All commands, aliases and flags of the official client exist, with the same types and
// shorthands.
func TestOfficialCommandsExist(t *testing.T) {
	root, _ := newRoot(clitest.NewCLI(t))
	all := officialCommands(t)
	if len(all) < 60 {
		t.Fatalf("the inventory has %d commands only", len(all))
	}
	for _, want := range all {
		cmd, rest, err := root.Find(want.path)
		if err != nil || len(rest) > 0 {
			t.Errorf("no command %q (%v)", want.path, err)
			continue
		}
		if !slices.Equal(cmd.Aliases, want.aliases) {
			t.Errorf("%s has the aliases %q, want %q", cmd.CommandPath(), cmd.Aliases, want.aliases)
		}
		for _, flag := range want.flags {
			name, _, _ := strings.Cut(flag, ":")
			name, _, _ = strings.Cut(name, "/")
			if have := describe(lookup(cmd, name)); have != flag {
				t.Errorf("%s: flag %q, want %q", cmd.CommandPath(), have, flag)
			}
		}
	}
}

// lookup finds a flag of a command or of all its subcommands.
func lookup(cmd *cobra.Command, name string) *pflag.Flag {
	if f := cmd.Flags().Lookup(name); f != nil {
		return f
	}
	return cmd.PersistentFlags().Lookup(name)
}

func describe(f *pflag.Flag) string {
	switch {
	case f == nil:
		return ""
	case f.Shorthand != "":
		return f.Name + "/" + f.Shorthand + ":" + f.Value.Type()
	}
	return f.Name + ":" + f.Value.Type()
}

// All commands have a description, describe all their flags, and have shell completion.
func TestEveryCommandHasHelp(t *testing.T) {
	root, _ := newRoot(clitest.NewCLI(t))
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Parent() == root && cmd.IsAvailableCommand() && !strings.Contains(root.UsageString(), "\n  "+cmd.Name()+" ") {
			t.Errorf("%s is in no group of the help", cmd.Name())
		}
		if cmd.Short == "" && !cmd.Hidden {
			t.Errorf("%s: nothing says what it is for", cmd.CommandPath())
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Usage == "" && !f.Hidden {
				t.Errorf("%s --%s: nothing says what it is for", cmd.CommandPath(), f.Name)
			}
		})
		if strings.ContainsAny(cmd.Use, " ") && cmd.Runnable() && cmd.ValidArgsFunction == nil && len(cmd.ValidArgs) == 0 && takesNames(cmd) {
			t.Errorf("%s: completes no names", cmd.CommandPath())
		}
		for _, c := range cmd.Commands() {
			walk(c)
		}
	}
	walk(root)
}

// takesNames reports whether the usage line contains the name of an object in the cluster.
func takesNames(cmd *cobra.Command) bool {
	return slices.ContainsFunc(strings.Fields(cmd.Use), func(word string) bool {
		for _, kind := range []string{"SERVICE", "NODE", "STACK", "SECRET", "CONFIG", "NETWORK", "TASK"} {
			if strings.Contains(word, kind) && !strings.Contains(cmd.Use, "create") {
				return true
			}
		}
		return false
	})
}

func TestCompletionScripts(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish"} {
		root, _ := newRoot(clitest.NewCLI(t))
		var script strings.Builder
		root.SetOut(&script)
		root.SetErr(io.Discard)
		root.SetArgs([]string{"completion", shell})
		if err := root.ExecuteContext(t.Context()); err != nil || !strings.Contains(script.String(), "__complete") {
			t.Errorf("%s: %v, %d bytes that ask the program for nothing", shell, err, script.Len())
		}
	}
}
