package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/completion"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/observe"
)

// netCommand returns the commands that show the network state of the connected node.
func netCommand(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "net", Short: "Inspect the network of this node", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(netCheck(dockerCLI), netTrace(dockerCLI), netFlows(dockerCLI))
	return root
}

// meshClient sends requests to meshd's own part of the API.
type meshClient struct{ http *http.Client }

// dialer is the part of a Docker client that connects to the daemon.
type dialer interface {
	Dialer() func(context.Context) (net.Conn, error)
}

func newMeshClient(d dialer) meshClient {
	dial := d.Dialer()
	return meshClient{&http.Client{Transport: &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableKeepAlives: true,
	}}}
}

// get sends a GET request and decodes the answer. Errors contain the daemon's message.
func (c meshClient) get(ctx context.Context, path string, query url.Values, out any) error {
	body, err := c.do(ctx, http.MethodGet, path, query)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// maxResponse is the maximum size of a response in bytes. The largest lists the connections of a
// node. Each needs about 300 bytes, so three million fit.
const maxResponse = 1 << 30

// do sends a request and returns the body of the answer.
func (c meshClient) do(ctx context.Context, method, path string, query url.Values) ([]byte, error) {
	answer, err := c.send(ctx, method, path, query, nil)
	if err != nil {
		return nil, err
	}
	defer answer.Close()
	return readAtMost(answer, "the answer of meshd", maxResponse)
}

// send sends a request with a body, which may be nil, and returns the body of the answer. The caller closes it.
func (c meshClient) send(ctx context.Context, method, path string, query url.Values, body io.Reader) (io.ReadCloser, error) {
	u := url.URL{Scheme: "http", Host: "meshd", Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to meshd: %w", err)
	}
	if resp.StatusCode/100 == 2 {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	text, err := readAtMost(resp.Body, "the answer of meshd", maxResponse)
	if err != nil {
		return nil, err
	}
	var refusal struct{ Message string }
	if json.Unmarshal(text, &refusal) != nil || refusal.Message == "" {
		return nil, fmt.Errorf("meshd returned %s: is it an older version, or Docker Engine's own socket?", resp.Status)
	}
	return nil, printableError{errors.New(refusal.Message)}
}

const checkTable = "table {{.Node}}\t{{.Part}}\t{{.What}}\t{{.Want}}\t{{.Have}}"

func netCheck(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "check [OPTIONS] [HOST...]",
		Short: "Compare the kernel state of nodes with the desired state",
		Long: "Compare the kernel state of nodes with the desired state, and list persistent differences.\n\n" +
			"Without HOST, a manager checks all nodes, and a worker only itself. HOST is the address of a daemon, as for\n" +
			"--host. The exit status is 1 if there are differences or a node does not answer.",
		RunE: func(cmd *cobra.Command, hosts []string) error {
			return runCheck(cmd.Context(), dockerCLI, hosts, format)
		},
	}
	cmd.Flags().StringVar(&format, "format", "table", formatUsage)
	return cmd
}

const formatUsage = `"table", "json", or a Go template for each row`

// runCheck checks the hosts one after the other. It continues if one does not answer.
func runCheck(ctx context.Context, dockerCLI command.Cli, hosts []string, format string) error {
	reports, err := checkHosts(ctx, dockerCLI, hosts)
	var rows []formatter.SubContext
	for _, r := range reports {
		name := r.Node
		if r.Hostname != "" {
			name = r.Hostname
		}
		if r.Error != "" {
			err = errors.Join(err, fmt.Errorf("%s: %s", printable(name), printable(r.Error)))
			continue
		}
		for _, d := range r.Differences {
			rows = append(rows, &checkRow{Node: name, Difference: d})
		}
		fmt.Fprintf(dockerCLI.Err(), "%s: %d networks, %d tasks, %d differences; data path %s\n", printable(name), r.Networks, r.Tasks, len(r.Differences), printable(r.DataPath))
		for _, e := range r.Ejected {
			makePrintable(&e)
			fmt.Fprintf(dockerCLI.Err(), "%s: service %s on network %s: %s at %s gets no new connections for %d s: %s\n",
				printable(name), e.Service, e.Network, e.Task, e.Addr, e.Seconds, e.Why)
		}
	}
	if len(rows) > 0 || format != "table" {
		header := formatter.SubHeaderContext{"Node": "NODE", "Part": "PART", "Kind": "KIND", "What": "WHAT", "Want": "WANTED", "Have": "FOUND"}
		if werr := writeRows(dockerCLI.Out(), format, checkTable, header, rows); werr != nil {
			return werr
		}
	}
	if err == nil && len(rows) > 0 {
		err = cli.StatusError{StatusCode: 1, Status: "some nodes differ from the desired state; meshd repairs most differences within seconds and logs the others"}
	}
	return err
}

func checkHosts(ctx context.Context, dockerCLI command.Cli, hosts []string) ([]observe.Report, error) {
	if len(hosts) > 0 {
		return checkEach(ctx, hosts)
	}
	var all observe.Reports
	err := newMeshClient(dockerCLI.Client()).get(ctx, "/mesh/net/checks", nil, &all)
	if all.Partial {
		fmt.Fprintln(dockerCLI.Err(), "this node is not a manager, so it only checks itself")
	}
	return all.Reports, err
}

func checkEach(ctx context.Context, hosts []string) ([]observe.Report, error) {
	var reports []observe.Report
	var errs []error
	for _, host := range hosts {
		var r observe.Report
		c, err := client.New(client.WithHost(host))
		if err == nil {
			err = newMeshClient(c).get(ctx, "/mesh/net/check", nil, &r)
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

func netTrace(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "trace [OPTIONS] CONTAINER NAME|ADDRESS|NODE[:PORT]",
		Short: "Trace the path of a packet from a container",
		Long: "Show each step on the path of a packet: name, network, virtual IP, backends, node, tunnel, MTU.\n\n" +
			"CONTAINER is a container or task on the connected node, SERVICE.SLOT, or an address. Managers also find tasks on\n" +
			"other nodes. No packet is sent. The exit status is 1 if there is no working path.",
		Args:              cli.ExactArgs(2),
		ValidArgsFunction: completion.ContainerNames(dockerCLI, false),
		RunE: func(cmd *cobra.Command, args []string) error {
			var t observe.Trace
			query := url.Values{"from": {taskOf(cmd.Context(), dockerCLI.Client(), args[0])}, "to": {args[1]}}
			mesh := newMeshClient(dockerCLI.Client())
			if err := mesh.get(cmd.Context(), "/mesh/net/trace", query, &t); err != nil {
				// The task may run on another node, which only managers know.
				task, terr := runningTask(cmd.Context(), dockerCLI.Client(), args[0])
				if terr != nil {
					return err
				}
				query.Set("from", task.ID)
				if err := mesh.get(cmd.Context(), nodesPath+url.PathEscape(task.NodeID)+"/net/trace", query, &t); err != nil {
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
		},
	}
	cmd.Flags().StringVar(&format, "format", "pretty", `"pretty", "json", or a Go template for each step`)
	return cmd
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

func printTrace(w io.Writer, format string, t observe.Trace) error {
	if format != "pretty" {
		rows := make([]formatter.SubContext, 0, len(t.Steps))
		for _, s := range t.Steps {
			rows = append(rows, &stepRow{Step: s})
		}
		return writeRows(w, format, "", nil, rows)
	}
	makePrintable(&t)
	for _, s := range t.Steps {
		mark := "ok"
		if !s.OK {
			mark = "BROKEN"
		}
		fmt.Fprintf(w, "%-9s  %-6s  %s\n", s.Hop, mark, s.Says)
		if s.Advice != "" {
			fmt.Fprintf(w, "%-9s  %-6s  -> %s\n", "", "", s.Advice)
		}
	}
	return nil
}

const flowsTable = "table {{.Service}}\t{{.Network}}\t{{.Protocol}}\t{{.Client}}\t{{.To}}\t{{.Backend}}\t{{.Task}}\t{{.Node}}\t{{.State}}\t{{.Idle}}"

// flowsOptions contains the flags of net flows.
type flowsOptions struct {
	service, format string
	all, follow     bool
}

func netFlows(dockerCLI command.Cli) *cobra.Command {
	var o flowsOptions
	cmd := &cobra.Command{
		Use:   "flows [OPTIONS]",
		Short: "List the connections that this node forwards to tasks",
		Long: "List the connections that this node forwards to tasks of services: those to published ports that arrive here, and\n" +
			"those from its containers to virtual IPs.",
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runFlows(cmd.Context(), dockerCLI.Out(), newMeshClient(dockerCLI.Client()), o)
		},
	}
	cmd.Flags().StringVar(&o.service, "service", "", "Only show connections to this service")
	cmd.Flags().BoolVarP(&o.all, "all", "a", false, "Also show connections that are closing or have been idle for long")
	cmd.Flags().BoolVarP(&o.follow, "follow", "f", false, "Continue to print new connections")
	cmd.Flags().StringVar(&o.format, "format", "table", formatUsage)
	return cmd
}

// followEvery is the polling interval of net flows --follow. Shorter connections are only visible
// with --all.
const followEvery = time.Second

func runFlows(ctx context.Context, w io.Writer, c meshClient, o flowsOptions) error {
	query := url.Values{"service": {o.service}}
	if o.all {
		query.Set("all", "1")
	}
	seen := map[string]bool{}
	for first := true; ; first = false {
		var flows []observe.Flow
		if err := c.get(ctx, "/mesh/net/flows", query, &flows); err != nil {
			return err
		}
		if !exactFormat(o.format) {
			makePrintable(&flows)
		}
		now := map[string]bool{}
		var rows []formatter.SubContext
		for _, f := range flows {
			id := fmt.Sprint(f.Network, f.Protocol, f.Client, f.To, f.Backend)
			now[id] = true
			if !seen[id] {
				rows = append(rows, &flowRow{Flow: f})
			}
		}
		seen = now
		format, header := o.format, flowsHeader()
		if !first && format == "table" {
			format = strings.TrimPrefix(flowsTable, "table ") // the header has already been printed
		}
		if first || len(rows) > 0 {
			if err := writeRows(w, format, flowsTable, header, rows); err != nil {
				return err
			}
		}
		if !o.follow {
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(followEvery):
		}
	}
}

func flowsHeader() formatter.SubHeaderContext {
	return formatter.SubHeaderContext{
		"Service": "SERVICE", "Network": "NETWORK", "Protocol": "PROTO", "Client": "CLIENT", "To": "TO", "Backend": "BACKEND",
		"Task": "TASK", "Node": "NODE", "Origin": "ORIGIN", "State": "STATE", "Idle": "IDLE",
	}
}
