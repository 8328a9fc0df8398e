// Package channels implements "meshctl notify".
package channels

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// Add creates a channel. The URL "-" stands for standard input.
func Add(ctx context.Context, dockerCLI command.Cli, req report.AddChannel) (err error) {
	if req.URL == "-" {
		if req.URL, err = readURL(dockerCLI); err != nil {
			return err
		}
	}
	var c report.Channel
	if err := meshapi.New(dockerCLI.Client()).Post(ctx, report.ChannelsPath, req, &c); err != nil {
		return err
	}
	if terminal.MakePrintable(&c); c.Warning != "" {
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

// Remove removes a channel.
func Remove(ctx context.Context, dockerCLI command.Cli, name string) error {
	return call(ctx, dockerCLI, http.MethodDelete, name, "", name)
}

// Test lets the manager send a message, and fails unless the channel's server accepts it.
func Test(ctx context.Context, dockerCLI command.Cli, name string) error {
	return call(ctx, dockerCLI, http.MethodPost, name, "/test", "The server of channel "+name+" has accepted the test.")
}

func call(ctx context.Context, dockerCLI command.Cli, method, name, action, success string) error {
	// Other text could name another route, or put a URL into the audit log.
	if err := report.CheckChannelName(name); err != nil {
		return err
	}
	if _, err := meshapi.New(dockerCLI.Client()).Do(ctx, method, report.ChannelsPath+"/"+name+action, nil); err != nil {
		return err
	}
	_, err := fmt.Fprintln(dockerCLI.Out(), success)
	return err
}

type row struct {
	terminal.NoHeader
	report.ChannelSpec
	Kind, Sent, Problem string
}

// List prints all channels.
func List(ctx context.Context, dockerCLI command.Cli, format string) error {
	var all []report.Channel
	if err := meshapi.New(dockerCLI.Client()).Get(ctx, report.ChannelsPath, nil, &all); err != nil {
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
