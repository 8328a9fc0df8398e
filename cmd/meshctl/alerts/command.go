// Package alerts implements "meshctl notify", which manages the channels that receive alerts, such as mail, chat and webhooks.
package alerts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/features/alerts/alertsapi"
)

// Command returns "meshctl notify".
func Command(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "notify", Short: "Send alerts about problems by mail, chat or webhook", Args: cli.NoArgs,
		RunE: command.ShowHelp(dockerCLI.Err()),
	}
	ls := &cobra.Command{Use: "ls [OPTIONS]", Aliases: []string{"list"}, Short: "List the channels, without their URLs", Args: cli.NoArgs}
	format := ls.Flags().String("format", "table", terminal.FormatUsage)
	quiet := ls.Flags().BoolP("quiet", "q", false, "Only print the names")
	ls.RunE = func(cmd *cobra.Command, _ []string) error {
		if *quiet {
			*format = "{{.Name}}"
		}
		return list(cmd.Context(), dockerCLI, *format)
	}
	root.AddCommand(notifyAdd(dockerCLI), ls, &cobra.Command{
		Use: "test NAME", Short: "Send a test message, and fail if it is not accepted", Args: cli.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return sendTest(cmd.Context(), dockerCLI, args[0]) },
	}, &cobra.Command{
		Use: "rm NAME [NAME...]", Aliases: []string{"remove"}, Short: "Remove channels", Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, name := range args {
				err = errors.Join(err, remove(cmd.Context(), dockerCLI, name))
			}
			return err
		},
	})
	return root
}

func notifyAdd(dockerCLI command.Cli) *cobra.Command {
	var req alertsapi.AddChannel
	cmd := &cobra.Command{
		Use: "add [OPTIONS] NAME URL|-", Short: "Add a channel that gets alerts about problems", Args: cli.ExactArgs(2),
		Long: `Add a channel that gets alerts about problems. Put the URL in quotes, or use "-" to read it from standard input:

  https://ntfy.sh/TOPIC
  https://hooks.slack.com/services/...
  https://discord.com/api/webhooks/ID/TOKEN
  https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT
  smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS

Any other HTTP address gets JSON, unless a prefix names its kind, as in ntfy+https://push.example.com/TOPIC.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			// The API would take these values for the defaults.
			for _, name := range []string{"stack", "wait", "interval", "repeat", "heartbeat"} {
				if f := cmd.Flag(name); f.Changed && f.Value.String() == f.DefValue {
					return fmt.Errorf("--%s cannot be empty or zero", name)
				}
			}
			req.Name, req.URL = args[0], args[1]
			return add(cmd.Context(), dockerCLI, req)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&req.Stack, "stack", "", "Only report what affects this `stack`")
	flags.BoolVar(&req.Deploys, "deploys", false, "Also report the results of deploys")
	flags.BoolVar(&req.Logs, "logs", false, "Include the last log lines of failed tasks, which may contain secrets")
	flags.DurationVar(&req.Wait, "wait", 0, "Time to collect problems before the first message (default 30s)")
	flags.DurationVar(&req.Interval, "interval", 0, "Least time between messages about changes (default 5m)")
	flags.DurationVar(&req.Repeat, "repeat", 0, "Time between reminders (default 4h)")
	flags.DurationVar(&req.Heartbeat, "heartbeat", 0, "Send no messages, but request the URL at this interval while the cluster has a leader")
	return cmd
}

// add creates a channel. The URL "-" stands for standard input.
func add(ctx context.Context, dockerCLI command.Cli, req alertsapi.AddChannel) (err error) {
	if req.URL == "-" {
		req.URL, err = readURL(dockerCLI)
		if err != nil {
			return err
		}
	}
	c, err := alertsapi.Add.Call(ctx, meshapi.New(dockerCLI.Client()), req)
	if err != nil {
		return err
	}
	terminal.MakePrintable(&c)
	if c.Warning != "" {
		fmt.Fprintln(dockerCLI.Err(), "WARNING:", c.Warning)
	}
	_, err = fmt.Fprintf(dockerCLI.Out(), "Added channel %s (%s). To try it, run: meshctl notify test %[1]s\n", c.Name, c.Kind)
	return err
}

func readURL(dockerCLI command.Cli) (string, error) {
	if dockerCLI.In().IsTerminal() {
		return terminal.AskSecret("URL: ", "a pipe")
	}
	text, err := input.ReadAtMost(dockerCLI.In(), "the URL", input.MaxFile)
	if err == nil {
		text, err = input.DecodeText("the URL", text)
	}
	return string(text), err
}

// remove removes a channel.
func remove(ctx context.Context, dockerCLI command.Cli, name string) error {
	return call(ctx, dockerCLI, alertsapi.Remove, name, name)
}

// sendTest lets the manager send a message, and fails unless the channel's server accepts it.
func sendTest(ctx context.Context, dockerCLI command.Cli, name string) error {
	return call(ctx, dockerCLI, alertsapi.Test, name, "The server of channel "+name+" has accepted the test.")
}

func call(ctx context.Context, dockerCLI command.Cli, e endpoint.Endpoint[endpoint.None, endpoint.None], name, success string) error {
	// Other text could name another route, or put a URL into the audit log.
	if err := alertsapi.CheckChannelName(name); err != nil {
		return err
	}
	if _, err := e.For(name).Do(ctx, meshapi.New(dockerCLI.Client())); err != nil {
		return err
	}
	_, err := fmt.Fprintln(dockerCLI.Out(), success)
	return err
}

type row struct {
	terminal.NoHeader
	alertsapi.ChannelSpec
	Kind, Sent, Problem string
}

// list prints all channels.
func list(ctx context.Context, dockerCLI command.Cli, format string) error {
	all, err := alertsapi.List.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	var rows []formatter.SubContext
	for _, c := range all {
		r := &row{ChannelSpec: c.ChannelSpec, Kind: c.Kind, Problem: cmp.Or(c.Error, c.Warning)}
		if !c.Sent.IsZero() {
			r.Sent = units.HumanDuration(time.Since(c.Sent)) + " ago"
		}
		rows = append(rows, r)
	}
	header := formatter.SubHeaderContext{}
	for name := range strings.FieldsSeq("Name Kind Stack Sent Problem Deploys Logs Heartbeat Wait Interval Repeat") {
		header[name] = strings.ToUpper(name)
	}
	return terminal.WriteRows(dockerCLI.Out(), format, "table {{.Name}}\t{{.Kind}}\t{{.Stack}}\t{{.Sent}}\t{{.Problem}}", header, rows)
}
