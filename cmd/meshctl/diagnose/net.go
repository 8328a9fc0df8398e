package diagnose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/meshd/report"
)

const checkTable = "table {{.Node}}\t{{.Part}}\t{{.What}}\t{{.Want}}\t{{.Have}}"

// Check checks the hosts one after the other. It continues if one does not answer.
func Check(ctx context.Context, dockerCLI command.Cli, hosts []string, format string) error {
	reports, err := checkHosts(ctx, dockerCLI, hosts)
	var rows []formatter.SubContext
	for _, r := range reports {
		name := r.Node
		if r.Hostname != "" {
			name = r.Hostname
		}
		if r.Error != "" {
			err = errors.Join(err, fmt.Errorf("%s: %s", terminal.Printable(name), terminal.Printable(r.Error)))
			continue
		}
		for _, d := range r.Differences {
			rows = append(rows, &checkRow{Node: name, Difference: d})
		}
		fmt.Fprintf(dockerCLI.Err(), "%s: %d networks, %d tasks, %d differences; data path %s\n", terminal.Printable(name), r.Networks, r.Tasks, len(r.Differences), terminal.Printable(r.DataPath))
		for _, e := range r.Ejected {
			terminal.MakePrintable(&e)
			fmt.Fprintf(dockerCLI.Err(), "%s: service %s on network %s: %s at %s gets no new connections for %d s: %s\n",
				terminal.Printable(name), e.Service, e.Network, e.Task, e.Addr, e.Seconds, e.Why)
		}
	}
	if len(rows) > 0 || format != "table" {
		header := formatter.SubHeaderContext{"Node": "NODE", "Part": "PART", "Kind": "KIND", "What": "WHAT", "Want": "WANTED", "Have": "FOUND"}
		if werr := terminal.WriteRows(dockerCLI.Out(), format, checkTable, header, rows); werr != nil {
			return werr
		}
	}
	if err == nil && len(rows) > 0 {
		err = cli.StatusError{StatusCode: 1, Status: "some nodes differ from the desired state; meshd repairs most differences within seconds and logs the others"}
	}
	return err
}

func checkHosts(ctx context.Context, dockerCLI command.Cli, hosts []string) ([]report.Check, error) {
	if len(hosts) > 0 {
		return checkEach(ctx, hosts)
	}
	all, err := report.CheckNodes.Do(ctx, meshapi.New(dockerCLI.Client()))
	if all.Partial {
		fmt.Fprintln(dockerCLI.Err(), "this node is not a manager, so it only checks itself")
	}
	return all.Reports, err
}

func checkEach(ctx context.Context, hosts []string) ([]report.Check, error) {
	var reports []report.Check
	var errs []error
	for _, host := range hosts {
		var r report.Check
		c, err := connect.NewClient(host)
		if err == nil {
			r, err = report.CheckNode.Do(ctx, meshapi.New(c))
			_ = c.Close() // the answer is complete
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", host, err))
			continue
		}
		reports = append(reports, r)
	}
	return reports, errors.Join(errs...)
}

// inspector inspects containers.
type inspector interface {
	ContainerInspect(ctx context.Context, id string, options client.ContainerInspectOptions) (client.ContainerInspectResult, error)
}

// taskLabel is the label that Swarm adds to the containers of tasks.
const taskLabel = "com.docker.swarm.task.id"

// taskOf returns the task ID of a container. If the engine does not know ref, it may be a task ID
// or an address, and is returned unchanged.
func taskOf(ctx context.Context, engine inspector, ref string) string {
	found, err := engine.ContainerInspect(ctx, ref, client.ContainerInspectOptions{})
	if err == nil && found.Container.Config != nil && found.Container.Config.Labels[taskLabel] != "" {
		return found.Container.Config.Labels[taskLabel]
	}
	return ref
}

func printTrace(w io.Writer, format string, t report.Trace) error {
	if format != "pretty" {
		rows := make([]formatter.SubContext, 0, len(t.Steps))
		for _, s := range t.Steps {
			rows = append(rows, &stepRow{Step: s})
		}
		return terminal.WriteRows(w, format, "", nil, rows)
	}
	terminal.MakePrintable(&t)
	for _, s := range t.Steps {
		mark := "ok"
		if !s.OK {
			mark = "BROKEN"
		} else if s.Unseen {
			mark = string(report.Skipped)
		}
		fmt.Fprintf(w, "%-10s  %-6s  %s\n", s.Hop, mark, s.Says)
		if s.Advice != "" {
			fmt.Fprintf(w, "%-10s  %-6s  -> %s\n", "", "", s.Advice)
		}
	}
	for _, limit := range t.Limits {
		fmt.Fprintf(w, "%-10s  %-6s  %s\n", "limit", "", limit)
	}
	return nil
}

const flowsTable = "table {{.Service}}\t{{.Network}}\t{{.Protocol}}\t{{.From}}\t{{.To}}\t" +
	"{{.Backend}}\t{{.Task}}\t{{.Node}}\t{{.State}}\t{{.Idle}}"

// FlowsOptions contains the flags of net flows.
type FlowsOptions struct {
	Service, Format string
	All, Follow     bool
}

// followEvery is the polling interval of net flows --follow. Shorter connections are only visible
// with --all.
const followEvery = time.Second

// Flows prints the connections that the node forwards.
func Flows(ctx context.Context, w io.Writer, c meshapi.Client, o FlowsOptions) error {
	query := url.Values{"service": {o.Service}}
	if o.All {
		query.Set("all", "1")
	}
	return followRows(ctx, w, o, flowsTable, flowsHeader(), func() (rows []followedRow, err error) {
		flows, err := report.ListFlows.Query(query).Do(ctx, c)
		if !terminal.ExactFormat(o.Format) {
			terminal.MakePrintable(&flows)
		}
		for _, f := range flows {
			rows = append(rows, &flowRow{Flow: f})
		}
		return rows, err
	})
}

// followedRow is printed again when its id changes.
type followedRow interface {
	formatter.SubContext
	id() string
}

// followRows prints the rows that list returns, and with o.Follow the new ones of further calls. list makes them printable.
func followRows(ctx context.Context, w io.Writer, o FlowsOptions, table string, header formatter.SubHeaderContext, list func() ([]followedRow, error)) error {
	seen := map[string]bool{}
	for first := true; ; first = false {
		all, err := list()
		if err != nil {
			return err
		}
		now := map[string]bool{}
		var rows []formatter.SubContext
		for _, r := range all {
			now[r.id()] = true
			if !seen[r.id()] {
				rows = append(rows, r)
			}
		}
		seen = now
		format := o.Format
		if !first && format == "table" {
			format = strings.TrimPrefix(table, "table ") // the header has already been printed
		}
		if first || len(rows) > 0 {
			if err := terminal.WriteRows(w, format, table, header, rows); err != nil {
				return err
			}
		}
		if !o.Follow {
			return nil
		}
		if !tick.Sleep(ctx, followEvery) {
			return nil
		}
	}
}

func flowsHeader() formatter.SubHeaderContext {
	return formatter.SubHeaderContext{
		"Service": "SERVICE", "Network": "NETWORK", "Protocol": "PROTO", "Client": "CLIENT", "To": "TO", "Backend": "BACKEND",
		"Task": "TASK", "Node": "NODE", "Origin": "ORIGIN", "From": "CLIENT", "Device": "DEVICE", "State": "STATE", "Idle": "IDLE",
	}
}

// Trace prints the path of a packet from a container or task.
func Trace(ctx context.Context, dockerCLI command.Cli, from, to, format string) error {
	query := url.Values{"from": {taskOf(ctx, dockerCLI.Client(), from)}, "to": {to}}
	mesh := meshapi.New(dockerCLI.Client())
	t, err := report.TracePacket.Query(query).Do(ctx, mesh)
	if err != nil {
		// The task may run on another node, which only managers know.
		id, node := locate(ctx, dockerCLI, from)
		if node == "" {
			return err
		}
		query.Set("from", id)
		t, err = report.TracePacket.On(url.PathEscape(node)).Query(query).Do(ctx, mesh)
		if err != nil {
			return err
		}
	}
	if err := printTrace(dockerCLI.Out(), format, t); err != nil {
		return err
	}
	if !t.Reaches {
		return cli.StatusError{StatusCode: 1, Status: "packets from " + t.From + " do not reach " + t.To}
	}
	return nil
}

// locate returns the node of a task or a device, and how it is known there. node is "" if that fails.
func locate(ctx context.Context, dockerCLI command.Cli, ref string) (id, node string) {
	if name, is := strings.CutPrefix(ref, "device/"); is {
		all, _ := devicesapi.List.Do(ctx, meshapi.New(dockerCLI.Client())) // the caller has a better error
		if i := slices.IndexFunc(all, func(d devicesapi.Device) bool { return d.Name == name }); i >= 0 {
			return ref, all[i].NodeID
		}
	}
	task, _ := meshapi.RunningTask(ctx, dockerCLI.Client(), ref) // the caller has a better error
	return task.ID, task.NodeID
}

// checkRow is a difference on a node.
type checkRow struct {
	terminal.NoHeader
	Node string
	report.Difference
}

// stepRow is a step of a trace.
type stepRow struct {
	terminal.NoHeader
	report.Step
}

// flowRow is a connection.
type flowRow struct {
	terminal.NoHeader
	report.Flow
}

func (r *flowRow) id() string { return fmt.Sprint(r.Network, r.Protocol, r.Client, r.To, r.Backend) }

// From returns the client, with the name of a device in place of its address.
func (r *flowRow) From() string {
	if r.Device != "" {
		return fmt.Sprintf("device/%s:%d", r.Device, r.Client.Port())
	}
	return r.Client.String()
}

// Idle returns how long the connection has been idle.
func (r *flowRow) Idle() string {
	return units.HumanDuration(time.Duration(r.IdleSeconds) * time.Second)
}
