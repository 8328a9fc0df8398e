package logview

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// ExtendService lets Docker's `service logs` search, and include removed tasks. The form of its lines stays the same.
func ExtendService(cli command.Cli, logs *cobra.Command) {
	var o Options
	o.AddFilters(logs.Flags())
	value := func(name string) string { return logs.Flags().Lookup(name).Value.String() }
	set := func(name string) bool { return value(name) == "true" }
	dockers := logs.RunE
	logs.RunE = func(cmd *cobra.Command, args []string) error {
		if set("details") || set("no-resolve") {
			if o.Until+o.Grep != "" {
				return errors.New("--details and --no-resolve cannot be combined with --until or --grep")
			}
			return dockers(cmd, args)
		}
		digits := 1
		found, _ := cli.Client().ServiceInspect(cmd.Context(), args[0], client.ServiceInspectOptions{}) // it may have been removed
		if r := found.Service.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
			digits = len(fmt.Sprint(*r.Replicas))
		}
		o.Since, o.Tail, o.Follow = value("since"), value("tail"), set("follow")
		err := o.Read(cmd.Context(), cli, "", args, func(l report.LogLine) error {
			out := cli.Out()
			if l.Stderr {
				out = cli.Err()
			}
			_, err := io.WriteString(out, serviceLine(l, digits, set))
			return err
		})
		switch {
		case err == nil:
			return nil
		case o.Until+o.Grep != "", !errdefs.IsNotFound(err) && !errdefs.IsNotImplemented(err) && !errdefs.IsPermissionDenied(err):
			return err
		case strings.Contains(err.Error(), "do not respond"):
			fmt.Fprintln(cli.Err(), "Warning:", err)
		}
		return dockers(cmd, args) // it also knows single tasks, and needs only Docker's API
	}
}

func serviceLine(l report.LogLine, digits int, set func(flag string) bool) (line string) {
	if set("timestamps") {
		line = l.Time.UTC().Format(TimeFormat)
	}
	if !set("raw") {
		slot, task := strconv.Itoa(l.Slot), "."+formatter.TruncateID(l.Task)
		if set("no-task-ids") {
			task = ""
		} else if set("no-trunc") {
			task = "." + l.Task
		}
		line += terminal.Printable(l.Service+"."+slot+task+"@"+l.Node) + strings.Repeat(" ", max(digits-len(slot), 0)) + "    | "
	} else if l.Partial {
		return line + l.Text
	}
	return line + l.Text + "\n"
}
