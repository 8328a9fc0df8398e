// Package dockercmd reuses the commands of the Docker CLI, and adapts them where meshctl behaves differently. All returns the commands, and
// Find selects one by name. Most other functions wrap a command, for example so that it waits for the result of a rollout.
package dockercmd

import (
	"slices"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/commands"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

// SiblingCompletion returns the completion function of another subcommand.
func SiblingCompletion(parent *cobra.Command, sibling string) cobra.CompletionFunc {
	for _, c := range parent.Commands() {
		if c.Name() == sibling {
			return c.ValidArgsFunction
		}
	}
	return cobra.NoFileCompletions
}

// commandNames lists the commands taken from docker: those for swarms, and those for
// inspecting containers.
var commandNames = []string{
	"swarm", "node", "service", "stack", "network", "secret", "config", "volume",
	"info", "version", "events", "system", "login", "logout", "context",
	"container", "ps", "inspect", "logs", "exec", "run", "stop", "start", "kill", "rm", "top", "stats", "cp", "port",
	"image", "images", "load", "save", "pull", "tag", "rmi",
}

// All returns the commands in commandNames. Docker's package only exports a
// function that adds all commands to a root.
func All(dockerCLI command.Cli) []*cobra.Command {
	scratch := &cobra.Command{}
	commands.AddCommands(scratch, dockerCLI)
	var taken []*cobra.Command
	for _, c := range scratch.Commands() {
		if slices.Contains(commandNames, c.Name()) {
			scratch.RemoveCommand(c)
			taken = append(taken, c)
		}
	}
	return taken
}

// CLI replaces the client of Docker's commands.
type CLI struct {
	command.Cli
	API client.APIClient
}

// Client implements command.Cli.
func (o *CLI) Client() client.APIClient {
	if o.API == nil {
		return o.Cli.Client()
	}
	return o.API
}

// Find returns a command by name. It panics if Docker's packages do not have it. A test
// checks all names.
func Find(all []*cobra.Command, name string) *cobra.Command {
	return all[slices.IndexFunc(all, func(c *cobra.Command) bool { return c.Name() == name })]
}
