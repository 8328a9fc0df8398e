// Package logview requests and prints the merged logs of stacks and services, including those of removed tasks.
package logview

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/internal/timestamp"
	"github.com/meshd/meshd/meshd/report"
)

// TimeFormat is the engine's format for the times of lines, with a space after it.
const TimeFormat = "2006-01-02T15:04:05.000000000Z07:00 "

// Options select lines.
type Options struct {
	Since, Until, Grep, Tail string
	Follow                   bool
}

// AddFilters adds the flags that Docker's API lacks.
func (o *Options) AddFilters(flags *pflag.FlagSet) {
	flags.StringVar(&o.Until, "until", "", "End at a time, such as 2026-01-02T13:23:37Z or 42m")
	flags.StringVar(&o.Grep, "grep", "", "Print only lines that match a regular expression; begin it with (?i) to ignore case")
}

// Read calls show for each line of a stack, or of some services. It prints which lines are missing, and then returns an error.
func (o Options) Read(ctx context.Context, cli command.Cli, stack string, services []string, show func(report.LogLine) error) error {
	q := url.Values{"stack": {stack}, "service": services, "grep": {o.Grep}, "tail": {o.Tail}, "follow": {strconv.FormatBool(o.Follow)}}
	now := time.Now()
	for name, text := range map[string]string{"since": o.Since, "until": o.Until} {
		stamp, ok := unixTime(text, now)
		if !ok {
			return fmt.Errorf(`invalid time %q for --%s: use a form such as 42m, 3d, "2026-12-24 18:00" or 2026-12-24T18:00:00Z`, text, name)
		}
		q.Set(name, stamp)
	}
	resp, err := report.SearchLogs.Query(q).Open(ctx, meshapi.New(cli.Client()), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var missing []string
	for in := jsontext.NewDecoder(resp.Body); err == nil; {
		var l report.LogLine
		switch err = json.UnmarshalDecode(in, &l); {
		case err != nil:
		case l.Error == "":
			if l.Bytes != nil {
				l.Text = string(l.Bytes)
			}
			err = show(l)
		case l.Warning || o.Follow && l.Node != "":
			fmt.Fprintln(cli.Err(), "Warning:", terminal.Printable(l.Error))
		default:
			missing = append(missing, terminal.Printable(l.Error))
		}
	}
	if !errors.Is(err, io.EOF) {
		missing = append(missing, err.Error())
	}
	if len(missing) == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("the logs are incomplete: %s", strings.Join(missing, "; "))
}

// unixTime converts a time or an age to seconds since 1970. It accepts Docker's forms, days, and a space after the date.
func unixTime(text string, now time.Time) (string, bool) {
	if strings.Trim(text, "0123456789.") == "" {
		return text, true
	}
	if age, err := tick.ParseDuration(text); err == nil {
		return timestamp.FormatUnix(now.Add(-age)), true
	}
	t, err := timestamp.Parse(strings.Replace(text, " ", "T", 1), now)
	if err != nil {
		return "", false
	}
	return timestamp.FormatUnix(t), true
}
