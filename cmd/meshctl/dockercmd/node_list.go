package dockercmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/fvbommel/sortorder"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/orchestrator/label"
)

// ShowVersions adds the version of meshd to the default table of Docker's `node ls`, which cannot be extended. All other formats
// remain Docker's.
func ShowVersions(dockerCLI command.Cli, list *cobra.Command) {
	dockers := list.RunE
	list.RunE = func(cmd *cobra.Command, args []string) error {
		flags := cmd.Flags()
		format := cmp.Or(flags.Lookup("format").Value.String(), dockerCLI.ConfigFile().NodesFormat, formatter.TableFormatKey)
		filter, ok := flags.Lookup("filter").Value.(*opts.FilterOpt)
		if quiet, _ := flags.GetBool("quiet"); quiet || !ok || format != formatter.TableFormatKey {
			return dockers(cmd, args)
		}
		nodes, err := dockerCLI.Client().NodeList(cmd.Context(), client.NodeListOptions{Filters: filter.Value()})
		if err != nil {
			return err
		}
		info, err := dockerCLI.Client().Info(cmd.Context(), client.InfoOptions{})
		if err != nil {
			return err
		}
		slices.SortFunc(nodes.Items, func(a, b swarm.Node) int {
			return sortorder.NaturalCompare(a.Description.Hostname, b.Description.Hostname)
		})
		table := tabwriter.NewWriter(dockerCLI.Out(), 10, 1, 3, ' ', 0) // as in Docker's tables
		fmt.Fprintln(table, "ID\tHOSTNAME\tSTATUS\tAVAILABILITY\tMANAGER STATUS\tENGINE VERSION\tMESHD VERSION")
		for _, n := range nodes.Items {
			fmt.Fprintln(table, nodeRow(n, info.Info.Swarm.NodeID))
		}
		return table.Flush()
	}
}

// nodeRow returns the cells of a node, separated by tabs. self is the ID of the node that answers.
func nodeRow(n swarm.Node, self string) string {
	mark, manager, engine := " ", "", n.Description.Engine
	if n.ID == self {
		mark = "*"
	}
	if m := n.ManagerStatus; m != nil {
		if manager = string(m.Reachability); m.Leader {
			manager = "leader"
		}
	}
	status := formatter.PrettyPrint(string(n.Status.State))
	if why, found := strings.CutSuffix(n.Status.Message, ": the node gets no new tasks"); found {
		status += " (" + why + ")"
	}
	return fmt.Sprintf("%s %s\t%s\t%s\t%s\t%s\t%s\t%s", n.ID, mark, n.Description.Hostname, status,
		formatter.PrettyPrint(string(n.Spec.Availability)), formatter.PrettyPrint(manager), engine.EngineVersion, cmp.Or(engine.Labels[label.Version], "unknown"))
}
