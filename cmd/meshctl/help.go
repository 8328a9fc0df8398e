package main

import (
	"strings"

	"github.com/docker/cli/cli"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/cmd/meshctl/manual"
)

// rootUsage replaces Docker's template for the top level, and uses its functions.
const rootUsage = `Usage:  meshctl [OPTIONS] COMMAND

{{.Short}}
{{range $group := .Groups}}
{{.Title}}:
{{range $.Commands}}{{if and (eq .GroupID $group.ID) .IsAvailableCommand}}  {{rpad .Name 12}}{{.Short}}
{{end}}{{end}}{{end}}
Global Options:
{{wrappedFlagUsages . | trimRightSpace}}

Run 'meshctl COMMAND --help' for more information on a command.

The docker client works with the cluster too, after 'meshctl setup --docker-socket'
or with DOCKER_HOST=` + connect.DefaultHost + "\n"

// groupCommands lists the commands in the help by what people want to do.
func groupCommands(root *cobra.Command) {
	const own = "Set up this client"
	groupOf := map[string]string{}
	for _, group := range []struct{ title, commands string }{
		{"Build a cluster", "setup swarm node access import lab shutdown"},
		{"Run applications", "compose stack service secret config volume"},
		{"Connect and protect them", "network http address policy forward device"},
		{"See what happens", "dashboard problem doctor notify task net events inspect info system"},
		{"Work with images", "image images pull tag load save rmi login logout"},
		{"Work with single containers", "container run ps exec logs cp port top stats start stop kill rm"},
		{own, "context version"},
	} {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for name := range strings.FieldsSeq(group.commands) {
			groupOf[name] = group.title
		}
	}
	for _, cmd := range root.Commands() {
		cmd.GroupID = groupOf[cmd.Name()]
	}
	root.SetCompletionCommandGroupID(own)
	root.SetUsageTemplate("{{if .HasParent}}" + root.UsageTemplate() + "{{else}}" + rootUsage + "{{end}}")
}

// manualCommand returns the command that writes the manual pages of the packages.
func manualCommand() *cobra.Command {
	return &cobra.Command{
		Use: "manual DIRECTORY", Short: "Write a manual page for each command into a directory", Args: cli.ExactArgs(1), Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error { return manual.Write(cmd.Root(), args[0]) },
	}
}
