package diagnose

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

const peersTable = "table {{.Name}}\t{{.Addr}}\t{{.Path}}\t{{.State}}\t{{.RTT}}\t{{.Lost}}\t{{.UsableMTU}}"

// Peers prints the paths from a node to the others. An empty node is the one that the client is connected to.
func Peers(ctx context.Context, dockerCLI command.Cli, node, format string) error {
	peers, err := report.ListPeers.On(url.PathEscape(node)).Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	if !terminal.ExactFormat(format) {
		terminal.MakePrintable(&peers)
	}
	rows := make([]formatter.SubContext, len(peers))
	for i, p := range peers {
		rows[i] = &peerRow{Peer: p}
	}
	header := formatter.SubHeaderContext{
		"Name": "NODE", "Node": "ID", "Hostname": "HOSTNAME", "Addr": "ADDRESS", "Path": "PATH", "State": "STATE", "Fault": "FAULT",
		"RTT": "ROUND TRIP", "Lost": "LOSS", "UsableMTU": "MTU", "Advice": "ADVICE",
	}
	if err := terminal.WriteRows(dockerCLI.Out(), format, peersTable, header, rows); err != nil {
		return err
	}
	for _, p := range peers {
		if format == "table" && p.Fault != "" {
			fmt.Fprintf(dockerCLI.Out(), "\n%s\n  -> %s\n", p.Fault, p.Advice)
		}
	}
	return nil
}

// peerRow is a path to another node.
type peerRow struct {
	terminal.NoHeader
	report.Peer
}

// Name returns the hostname of the node, or else its ID.
func (r *peerRow) Name() string { return cmp.Or(r.Hostname, r.Node) }

// RTT returns the round-trip time.
func (r *peerRow) RTT() string {
	if r.RoundTrip == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f ms", 1000*r.RoundTrip.Seconds())
}

// Lost returns the loss in percent.
func (r *peerRow) Lost() string {
	if r.State == report.LinkUnmeasured {
		return "-"
	}
	return fmt.Sprintf("%.0f %%", 100*r.Loss)
}

// UsableMTU returns the largest packet in bytes.
func (r *peerRow) UsableMTU() string {
	if r.MTU == 0 {
		return "-"
	}
	return strconv.Itoa(r.MTU)
}

// PrintProof waits until a node that has just joined has tested its network, and prints the result.
func PrintProof(ctx context.Context, w io.Writer, c meshapi.Client, node string) error {
	found, err := c.Proof(ctx, node)
	if err != nil {
		return err
	}
	title := "The node's network works:"
	for _, f := range found {
		if f.Level == report.Problem {
			title = "The node has joined, but its network does not work:"
			break
		}
		if f.Level != report.OK {
			title = "The node's network was tested only in part:"
		}
	}
	printFindings(w, title, found, true)
	return nil
}
