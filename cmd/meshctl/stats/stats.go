// Package stats implements "meshctl service stats". It prints the CPU and memory usage of services and tasks, and the rate, errors and
// latency of their requests.
package stats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/observe/usage"
)

// Options are the arguments and flags of the command.
type Options struct {
	Services []string
	History  bool
	Requests bool
	Format   string
}

// Print prints all services, or the named ones with their tasks. It writes to warnings if the figures are partial.
func Print(ctx context.Context, api meshapi.Client, out, warnings io.Writer, o Options) error {
	if slices.Contains(o.Services, "") {
		return errors.New("the name of a service is empty")
	}
	if o.Requests && o.History {
		return errors.New("requests have no history: leave out --history or --requests")
	}
	o.Format = cmp.Or(o.Format, formatter.TableFormatKey)
	p := printer{Options: o, api: api, out: out, warnings: warnings, warned: map[usage.Missing]bool{}}
	if o.Requests {
		return p.requests(ctx)
	}
	if err := p.usage(ctx); err != nil || o.Format != formatter.TableFormatKey {
		return err
	}
	return p.requests(ctx)
}

type printer struct {
	Options
	api           meshapi.Client
	out, warnings io.Writer
	warned        map[usage.Missing]bool
}

func (p printer) warn(missing []usage.Missing) {
	for _, m := range missing {
		if !p.warned[m] {
			fmt.Fprintln(p.warnings, terminal.Printable("WARNING: partial figures: "+m.Node+": "+m.Reason))
		}
		p.warned[m] = true
	}
}

func (p printer) usage(ctx context.Context) error {
	names, table := p.Services, "table {{.Name}}\t{{.Node}}"
	if len(names) == 0 {
		if p.History {
			return errors.New("--history needs the name of a service")
		}
		names, table = []string{""}, "table {{.Name}}\t{{.Tasks}}"
	}
	table += "\t{{.CPUPerc}}\t{{.CPULimit}}\t{{.MemUsage}}\t{{.MemLimit}}\t{{.MemPerc}}"
	if p.History {
		table += "\t{{.CPUAvg}}\t{{.CPUPeak}}\t{{.MemPeak}}"
	}
	var rows []formatter.SubContext
	for _, name := range names {
		report, err := usage.Get.Query(url.Values{"service": {name}, "history": {strconv.FormatBool(p.History)}}).Do(ctx, p.api)
		if err != nil {
			return err
		}
		for _, s := range report.Services {
			rows = append(rows, serviceRows(s)...)
		}
		p.warn(report.Missing)
	}
	return terminal.WriteRows(p.out, p.Format, table, formatter.SubHeaderContext{
		"ID": "ID", "Name": "NAME", "Node": "NODE", "Tasks": "TASKS", "CPUPerc": "CPU %", "CPULimit": "CPU LIMIT",
		"MemUsage": "MEM USAGE", "MemLimit": "MEM LIMIT", "MemPerc": "MEM %", "CPUAvg": "CPU AVG", "CPUPeak": "CPU PEAK", "MemPeak": "MEM PEAK",
	}, rows)
}

// row is a service or a task.
type row struct {
	terminal.NoHeader
	ID, Name, Node, Tasks                          string
	CPUPerc, CPULimit, MemUsage, MemLimit, MemPerc string
	CPUAvg, CPUPeak, MemPeak                       string
}

// none stands for a figure that is unknown, or a limit that is not set.
const none = "-"

func serviceRows(s usage.Service) []formatter.SubContext {
	sum := newRow(s.Figures)
	sum.ID, sum.Name, sum.Node, sum.Tasks = s.ID, s.Name, "(all)", strconv.Itoa(s.Measured)
	if s.Measured < s.Running {
		sum.Tasks += " of " + strconv.Itoa(s.Running)
	}
	if s.Measured == 0 {
		sum.CPUPerc, sum.MemUsage = none, none
	}
	rows := []formatter.SubContext{sum}
	for _, t := range s.Tasks {
		r := newRow(t.Figures)
		r.ID, r.Name, r.Node, r.Tasks = t.ID, t.Name, t.Node, "1"
		rows = append(rows, r)
	}
	return rows
}

func newRow(f usage.Figures) *row {
	r := &row{CPUPerc: percent(f.CPU), MemUsage: size(f.Memory), CPULimit: none, MemLimit: none, MemPerc: none, CPUAvg: none, CPUPeak: none, MemPeak: none}
	if f.CPULimit > 0 {
		r.CPULimit = percent(f.CPULimit)
	}
	if f.MemoryLimit > 0 {
		r.MemLimit, r.MemPerc = size(f.MemoryLimit), percent(float64(f.Memory)/float64(f.MemoryLimit))
	}
	if h := f.History; len(h.CPU) > 0 && len(h.Memory) > 0 {
		sum := 0.0
		for _, v := range h.CPU {
			sum += float64(v)
		}
		r.CPUAvg, r.CPUPeak = percent(sum/float64(len(h.CPU))), percent(max(f.CPU, float64(slices.Max(h.CPU))))
		r.MemPeak = size(max(f.Memory, slices.Max(h.Memory)))
	}
	return r
}

func percent(share float64) string { return fmt.Sprintf("%.2f%%", 100*share) }

func size(bytes uint64) string { return units.BytesSize(float64(bytes)) }
