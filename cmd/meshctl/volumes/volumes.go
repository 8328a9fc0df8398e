// Package volumes extends "meshctl volume" from one node to the whole cluster. It lists, moves, exports, imports, releases and removes the
// volumes of all nodes. It also implements "meshctl node drain", and warns of the data that stays on a node that leaves.
//
// A move, an import, a backup or a restore is an operation that runs in the cluster. Follow prints its progress until it ends. Package
// backups has the commands for backups.
package volumes

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
)

// volumeRow is a volume on a node.
type volumeRow struct {
	terminal.NoHeader
	Name, Node, Size, Services, Notes string
}

// printVolumes prints the volumes of all nodes.
func printVolumes(dockerCLI command.Cli, format string, list []volumesapi.Volume) error {
	rows := make([]formatter.SubContext, 0, len(list))
	for _, v := range list {
		row := volumeRow{Name: v.Name, Node: v.Hostname, Size: "N/A", Services: strings.Join(v.Services, ", "), Notes: volumeNotes(v)}
		if v.Size != nil {
			row.Size = units.HumanSizeWithPrecision(float64(*v.Size), 3)
		}
		rows = append(rows, &row)
	}
	header := formatter.SubHeaderContext{"Name": "VOLUME NAME", "Node": "NODE", "Size": "SIZE", "Services": "SERVICES", "Notes": "NOTES"}
	return terminal.WriteRows(dockerCLI.Out(), format, "table {{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Services}}\t{{.Notes}}", header, rows)
}

func volumeNotes(v volumesapi.Volume) string {
	var notes []string
	switch {
	case v.Outdated:
		notes = append(notes, "OUTDATED: the cluster knew newer data")
	case v.Replaced:
		notes = append(notes, "MISSING: another volume has its name")
	case v.Missing:
		notes = append(notes, "MISSING")
	}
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
	if v.Operation != "" {
		notes = append(notes, v.Operation+" in progress")
	}
	if v.Invalid {
		notes = append(notes, "not the valid copy")
	}
	if !v.Expires.IsZero() {
		notes = append(notes, "kept "+keptUntil(v.Expires))
	} else if v.KeptBy != "" {
		notes = append(notes, "data from before the "+v.KeptBy)
	}
	if len(v.Others) > 0 {
		notes = append(notes, "other copy on "+strings.Join(v.Others, ", "))
	}
	return strings.Join(notes, "; ")
}

// releaseVolume releases the copies of a volume after a confirmation.
func releaseVolume(ctx context.Context, dockerCLI command.Cli, name, node string, yes bool) error {
	api, e := meshapi.New(dockerCLI.Client()), volumesapi.Release.For(url.PathEscape(name))
	copies, err := e.Query(url.Values{"node": {node}, "dry-run": {"1"}}).Do(ctx, api)
	if err != nil {
		return err
	}
	for _, c := range copies {
		fmt.Fprintln(dockerCLI.Out(), terminal.Printable(releaseWarning(c)))
	}
	if !yes {
		if err := terminal.Confirm(dockerCLI); err != nil {
			return err
		}
	}
	for _, c := range copies { // only those that the user has seen
		if _, err := e.Query(url.Values{"node": {c.NodeID}}).Do(ctx, api); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintln(dockerCLI.Out(), terminal.Printable(name))
	return err
}

// releaseWarning says what happens if a copy is released.
func releaseWarning(c volumesapi.Volume) string {
	if c.Outdated && c.Replaced {
		return fmt.Sprintf("Tasks go on with the OLDER data in volume %s on node %s. Backups and other copies stay.", c.Name, c.Hostname)
	}
	text := fmt.Sprintf("The data in volume %s stays on node %s (%s).", c.Name, c.Hostname, c.NodeState)
	if c.Missing {
		text = fmt.Sprintf("Volume %s is missing on node %s, and is given up. Its backups stay.", c.Name, c.Hostname)
	}
	text += fmt.Sprintf(" Tasks of %s may then start with ", cmp.Or(strings.Join(c.Services, ", "), "any service"))
	switch {
	case c.Replaced:
		text += "the OTHER volume that now has its name there."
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
