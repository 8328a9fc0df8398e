package projects

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/logview"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// LogOptions are the flags of "compose logs" and "stack logs".
type LogOptions struct {
	logview.Options
	Timestamps, NoPrefix, NoColor bool
}

// Logs prints the logs of services in the order of time, each line after the name of its replica.
func (s Stack) Logs(ctx context.Context, names []string, o LogOptions) error {
	services, err := s.Services(ctx)
	if err != nil {
		return err
	}
	var full []string
	for _, name := range names { // "stack services" shows the full names, so users type both
		if !slices.ContainsFunc(services, func(o swarm.Service) bool { return o.Spec.Name == name }) ||
			slices.ContainsFunc(services, func(o swarm.Service) bool { return s.short(o) == name }) {
			name = stacks.ServiceName(s.Name, name)
		}
		full = append(full, name)
	}
	width, formats, shortNames := 0, map[string]string{}, map[string]string{}
	for _, service := range services {
		shortNames[service.Spec.Name] = s.short(service)
		if len(full) == 0 || slices.Contains(full, service.Spec.Name) {
			width = max(width, len(s.short(service)+"-10"))
			if service.Spec.Mode.Replicated == nil {
				width = max(width, len(s.short(service)+"-abcdef"))
			}
		}
	}
	err = o.Read(ctx, s.CLI, s.Name, full, func(l report.LogLine) error {
		short, prefix := cmp.Or(shortNames[l.Service], strings.TrimPrefix(l.Service, s.Name+"_")), ""
		if formats[short] == "" {
			formats[short] = s.prefixFormat(o, max(width, len(short+"-10")), len(formats))
		}
		if !o.NoPrefix {
			prefix = fmt.Sprintf(formats[short], terminal.Printable(short+"-"+l.Replica))
		}
		if o.Timestamps {
			prefix += l.Time.UTC().Format(logview.TimeFormat)
		}
		_, err := io.WriteString(s.CLI.Out(), prefix+strings.TrimSuffix(l.Text, "\r")+"\n")
		return err
	})
	if err == nil {
		return nil
	}
	return err
}

// prefixFormat returns the format for the names of the replicas of the nth service.
func (s Stack) prefixFormat(o LogOptions, width, n int) string {
	format := fmt.Sprintf("%%-%ds | ", width)
	if !o.NoColor && os.Getenv("NO_COLOR") == "" && s.CLI.Out().IsTerminal() {
		return fmt.Sprintf("\x1b[%dm%s\x1b[0m", 32+n%5, format)
	}
	return format
}
