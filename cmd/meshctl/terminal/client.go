package terminal

import (
	"context"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// CLI gives all commands an API client whose answers are safe to print to a terminal,
// because names, labels and messages in the cluster may contain line breaks and escape sequences.
// Data for programs is not changed: JSON, templates in --format, and objects that a command sends
// back to the daemon. Those and the output of containers pass a Filter if they go to a terminal.
type CLI struct {
	command.Cli
	exact  bool // the output is JSON or uses a template
	writes bool // the command sends back objects that it has read
	// listsTasks is set for the ps commands, which show sleep as a state.
	listsTasks bool
	// filtered has the streams that replace terminals. attaches is set if the command hands these to a container that has one itself.
	filtered map[*streams.Out]*streams.Out
	attaches bool
}

// writingCommands lists the commands that send back objects that they have read.
var writingCommands = []string{"update", "rollback", "scale", "restart", "promote", "demote", "deploy", "diff", "up", "run", "add", "import", "drain"}

// Prepare determines which answers must not be escaped for a command.
func (t *CLI) Prepare(cmd *cobra.Command) {
	// "swarm ca" compares the nodes' certificates with that of the swarm, and prints only their number.
	t.exact, t.writes = exactOutput(cmd) || cmd.Name() == "ca", slices.Contains(writingCommands, cmd.Name())
	if cmd.HasParent() && cmd.Parent().Name() == "compose" {
		t.writes = t.writes || slices.Contains([]string{"stop", "start", "rm", "down", "pull"}, cmd.Name())
	}
	t.listsTasks = cmd.Name() == "ps"
	t.filterStreams(cmd)
}

// exactOutput reports whether a command prints JSON or uses a template.
func exactOutput(cmd *cobra.Command) bool {
	if pretty := cmd.Flags().Lookup("pretty"); pretty != nil && pretty.Value.String() == "true" {
		return false
	}
	format := ""
	if f := cmd.Flags().Lookup("format"); f != nil {
		format = f.Value.String()
	}
	return ExactFormat(format) || format == "" && cmd.Name() == "inspect"
}

// ExactFormat reports whether a value of --format is JSON or a template.
func ExactFormat(format string) bool { return format != "" && format != "table" && format != "pretty" }

// Client implements command.Cli.
func (t *CLI) Client() client.APIClient { return terminalAPI{t.Cli.Client(), t} }

// terminalAPI escapes answers.
type terminalAPI struct {
	client.APIClient
	cli *CLI
}

// printableError is an error of the daemon with an escaped message.
type printableError struct{ error }

func (e printableError) Error() string { return Printable(e.error.Error()) }

func (e printableError) Unwrap() error { return e.error }

// escapeResponse escapes a response that is only printed.
func escapeResponse[T any](a terminalAPI, response T, err error) (T, error) {
	if err != nil {
		return response, printableError{err}
	}
	if !a.cli.exact {
		MakePrintable(&response)
	}
	return response, nil
}

// escapeObject escapes a response unless the command may change it and send it back.
func escapeObject[T any](a terminalAPI, response T, err error) (T, error) {
	if a.cli.writes {
		return response, err
	}
	return escapeResponse(a, response, err)
}

func (a terminalAPI) NodeList(ctx context.Context, o client.NodeListOptions) (client.NodeListResult, error) {
	r, err := a.APIClient.NodeList(ctx, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) NodeInspect(ctx context.Context, id string, o client.NodeInspectOptions) (client.NodeInspectResult, error) {
	r, err := a.APIClient.NodeInspect(ctx, id, o)
	return escapeObject(a, r, err)
}

func (a terminalAPI) ServiceList(ctx context.Context, o client.ServiceListOptions) (client.ServiceListResult, error) {
	r, err := a.APIClient.ServiceList(ctx, o)
	return escapeObject(a, r, err)
}

func (a terminalAPI) ServiceInspect(ctx context.Context, id string, o client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	r, err := a.APIClient.ServiceInspect(ctx, id, o)
	return escapeObject(a, r, err)
}

func (a terminalAPI) TaskList(ctx context.Context, o client.TaskListOptions) (client.TaskListResult, error) {
	r, err := a.APIClient.TaskList(ctx, o)
	for i, t := range r.Items {
		if a.cli.listsTasks && t.Status.Message == report.Sleeping {
			r.Items[i].Status.State = report.Sleeping
		}
		if role := t.Labels[label.Role]; a.cli.listsTasks && role != "" {
			r.Items[i].Status.State += swarm.TaskState(" (" + role + ")")
			leads := func(o swarm.Task) bool {
				return o.ServiceID == t.ServiceID && o.Labels[label.Role] != role && o.Labels[label.Role] != ""
			}
			if why := t.Labels[label.RoleCheck]; why != "" && !slices.ContainsFunc(r.Items, leads) {
				r.Items[i].Status.Err = label.Primary + ": " + why
			}
		}
	}
	return escapeResponse(a, r, err)
}

func (a terminalAPI) TaskInspect(ctx context.Context, id string, o client.TaskInspectOptions) (client.TaskInspectResult, error) {
	r, err := a.APIClient.TaskInspect(ctx, id, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) SecretList(ctx context.Context, o client.SecretListOptions) (client.SecretListResult, error) {
	r, err := a.APIClient.SecretList(ctx, o)
	return escapeObject(a, r, err)
}

func (a terminalAPI) SecretInspect(ctx context.Context, id string, o client.SecretInspectOptions) (client.SecretInspectResult, error) {
	r, err := a.APIClient.SecretInspect(ctx, id, o)
	return escapeObject(a, r, err)
}

func (a terminalAPI) ConfigList(ctx context.Context, o client.ConfigListOptions) (client.ConfigListResult, error) {
	r, err := a.APIClient.ConfigList(ctx, o)
	return escapeObject(a, r, err)
}

func (a terminalAPI) ConfigInspect(ctx context.Context, id string, o client.ConfigInspectOptions) (client.ConfigInspectResult, error) {
	r, err := a.APIClient.ConfigInspect(ctx, id, o)
	if !a.cli.writes && !a.cli.exact {
		r.Config.Spec.Data = []byte(printableText(string(r.Config.Spec.Data)))
	}
	return escapeObject(a, r, err)
}

func (a terminalAPI) NetworkList(ctx context.Context, o client.NetworkListOptions) (client.NetworkListResult, error) {
	r, err := a.APIClient.NetworkList(ctx, o)
	return escapeObject(a, r, err)
}

func (a terminalAPI) VolumeList(ctx context.Context, o client.VolumeListOptions) (client.VolumeListResult, error) {
	r, err := a.APIClient.VolumeList(ctx, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) ContainerList(ctx context.Context, o client.ContainerListOptions) (client.ContainerListResult, error) {
	r, err := a.APIClient.ContainerList(ctx, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) ContainerTop(ctx context.Context, id string, o client.ContainerTopOptions) (client.ContainerTopResult, error) {
	r, err := a.APIClient.ContainerTop(ctx, id, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) ImageHistory(ctx context.Context, id string, o ...client.ImageHistoryOption) (client.ImageHistoryResult, error) {
	r, err := a.APIClient.ImageHistory(ctx, id, o...)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) ContainerDiff(ctx context.Context, id string, o client.ContainerDiffOptions) (client.ContainerDiffResult, error) {
	r, err := a.APIClient.ContainerDiff(ctx, id, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) ImageList(ctx context.Context, o client.ImageListOptions) (client.ImageListResult, error) {
	r, err := a.APIClient.ImageList(ctx, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) DiskUsage(ctx context.Context, o client.DiskUsageOptions) (client.DiskUsageResult, error) {
	r, err := a.APIClient.DiskUsage(ctx, o)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	r, err := a.APIClient.ServiceCreate(ctx, o)
	unwrapDigestWarning(r.Warnings)
	return escapeResponse(a, r, err)
}

func (a terminalAPI) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	r, err := a.APIClient.ServiceUpdate(ctx, id, o)
	unwrapDigestWarning(r.Warnings)
	return escapeResponse(a, r, err)
}

// unwrapDigestWarning joins the lines of the warning that Docker's client adds, whose line breaks would be escaped.
func unwrapDigestWarning(warnings []string) {
	for i, w := range warnings {
		if strings.Contains(w, "could not be accessed on a registry") {
			warnings[i] = strings.Join(strings.Fields(w), " ")
		}
	}
}

func (a terminalAPI) Info(ctx context.Context, o client.InfoOptions) (client.SystemInfoResult, error) {
	r, err := a.APIClient.Info(ctx, o)
	return escapeResponse(a, r, err)
}

// Events implements client.APIClient. Like Docker's, the stream ends with an error.
func (a terminalAPI) Events(ctx context.Context, o client.EventsListOptions) client.EventsResult {
	in := a.APIClient.Events(ctx, o)
	if a.cli.exact {
		return in
	}
	messages, errs := make(chan events.Message), make(chan error, 1)
	go func() {
		defer close(errs)
		for {
			select {
			case err := <-in.Err:
				errs <- err
				return
			case m := <-in.Messages:
				MakePrintable(&m)
				select {
				case messages <- m:
				case <-ctx.Done():
				}
			}
		}
	}()
	return client.EventsResult{Messages: messages, Err: errs}
}
