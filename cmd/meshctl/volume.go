package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/api"
)

// extendVolume adds the cluster's view of volumes to Docker's commands, which see only one node.
func extendVolume(dockerCLI command.Cli, commands []*cobra.Command) {
	volume := findCommand(commands, "volume")
	volume.AddCommand(releaseCommand(dockerCLI))
	ls := findCommand(volume.Commands(), "ls")
	run := ls.RunE
	all := ls.Flags().Bool("all-nodes", false, "List the named volumes of all nodes, with their sizes and services; not with --filter")
	ls.MarkFlagsMutuallyExclusive("all-nodes", "filter")
	ls.MarkFlagsMutuallyExclusive("all-nodes", "cluster")
	ls.RunE = func(cmd *cobra.Command, args []string) error {
		if !*all {
			return run(cmd, args)
		}
		format, query := cmd.Flag("format").Value.String(), url.Values{"size": {"1"}}
		if format == "" && cmd.Flag("quiet").Value.String() == "true" {
			format, query = "{{.Name}}", nil
		}
		var list []api.Volume
		if err := newMeshClient(dockerCLI.Client()).get(cmd.Context(), "/mesh/volumes", query, &list); err != nil {
			return err
		}
		return printVolumes(dockerCLI, cmp.Or(format, formatter.TableFormatKey), list)
	}
}

// volumeRow is a volume on a node.
type volumeRow struct {
	noHeader
	Name, Node, Size, Services, Notes string
}

func printVolumes(dockerCLI command.Cli, format string, list []api.Volume) error {
	rows := make([]formatter.SubContext, 0, len(list))
	for _, v := range list {
		row := volumeRow{Name: v.Name, Node: v.Hostname, Size: "N/A", Services: strings.Join(v.Services, ", "), Notes: volumeNotes(v)}
		if v.Size != nil {
			row.Size = units.HumanSizeWithPrecision(float64(*v.Size), 3)
		}
		rows = append(rows, &row)
	}
	header := formatter.SubHeaderContext{"Name": "VOLUME NAME", "Node": "NODE", "Size": "SIZE", "Services": "SERVICES", "Notes": "NOTES"}
	return writeRows(dockerCLI.Out(), format, "table {{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Services}}\t{{.Notes}}", header, rows)
}

func volumeNotes(v api.Volume) string {
	var notes []string
	if v.NodeState != swarm.NodeStateReady {
		notes = append(notes, "node is "+string(v.NodeState))
	}
	if len(v.Removed) > 0 {
		notes = append(notes, strings.Join(v.Removed, ", ")+" was removed")
	}
	if v.Remote {
		notes = append(notes, "not on the node's disk")
	}
	if v.Released {
		notes = append(notes, "released")
	}
	if len(v.Others) > 0 {
		notes = append(notes, "other copy on "+strings.Join(v.Others, ", "))
	}
	return strings.Join(notes, "; ")
}

func releaseCommand(dockerCLI command.Cli) *cobra.Command {
	var node string
	var yes bool
	cmd := &cobra.Command{
		Use: "release [OPTIONS] VOLUME", Short: "Let a task start on another node, without the data in its volume", Args: cli.ExactArgs(1),
		Long: "Let a task that waits for the node with its volume start on another node, with an empty volume.\n" +
			"The data stays on the old node. If another node has a volume of the same name, the task uses that one.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return runRelease(cmd.Context(), dockerCLI, args[0], node, yes)
		},
	}
	cmd.Flags().StringVar(&node, "node", "", "Release only the copy on this node")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation")
	return cmd
}

func runRelease(ctx context.Context, dockerCLI command.Cli, name, node string, yes bool) error {
	release := func(query url.Values) (copies []api.Volume, err error) {
		body, err := newMeshClient(dockerCLI.Client()).do(ctx, http.MethodPost, "/mesh/volumes/"+url.PathEscape(name)+"/release", query)
		if err != nil {
			return nil, err
		}
		err = json.Unmarshal(body, &copies)
		return copies, err
	}
	copies, err := release(url.Values{"node": {node}, "dry-run": {"1"}})
	if err != nil {
		return err
	}
	for _, c := range copies {
		fmt.Fprintln(dockerCLI.Out(), printable(releaseWarning(c)))
	}
	if !yes {
		if err := confirm(dockerCLI); err != nil {
			return err
		}
	}
	for _, c := range copies { // only those that the user has seen
		if _, err := release(url.Values{"node": {c.NodeID}}); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintln(dockerCLI.Out(), printable(name))
	return err
}

// releaseWarning says what happens if a copy is released.
func releaseWarning(c api.Volume) string {
	text := fmt.Sprintf("The data in volume %s stays on node %s (%s). Tasks of %s may then start with ",
		c.Name, c.Hostname, c.NodeState, cmp.Or(strings.Join(c.Services, ", "), "any service"))
	switch {
	case len(c.Others) > 0:
		text += "the separate copy on " + strings.Join(c.Others, " or ") + "."
	case len(c.Stale) > 0:
		text += "an EMPTY volume, or with the OLD copy that you released on " + strings.Join(c.Stale, " or ") + ". To prevent that, first remove that copy there."
	default:
		text += "an EMPTY volume."
	}
	if c.NodeState == swarm.NodeStateDown {
		text += " If the node is only cut off, the old task runs there until it returns."
	}
	return text
}

// adoptVolumes returns a function that tells the cluster which node has the data of each slot of a service.
func adoptVolumes(to dialer) func(context.Context, swarm.ServiceSpec, map[int]string) error {
	return func(ctx context.Context, spec swarm.ServiceSpec, nodes map[int]string) error {
		body, err := json.Marshal(api.VolumeAdoption{Spec: spec, Nodes: nodes})
		if err != nil {
			return err
		}
		response, err := newMeshClient(to).send(ctx, http.MethodPost, "/mesh/volumes/adopt", nil, bytes.NewReader(body))
		if err != nil {
			return err
		}
		return response.Close()
	}
}
