package nodes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// A check returns what an upgrade from the previous release would affect. Each finding names its remedy.
type check func(context.Context, client.APIClient) ([]string, error)

// risks has one check for each default that this release changes, if the change can harm a running service.
var risks []check

// checkFailed is the exit status of a check that has found something.
const checkFailed = 3

const (
	refusalHeading = "the cluster is not ready for this upgrade:"
	riskHeading    = "the upgrade changes defaults that this cluster relies on:"
	riskAdvice     = "\n" + `Change that first, or accept it with "meshctl node upgrade --force"`
)

// listFindings returns a heading with one finding on each following line.
func listFindings(heading string, found []string) string {
	for _, text := range found {
		heading += "\n  " + terminal.Printable(text)
	}
	return heading
}

func refusal(found ...string) error {
	return cli.StatusError{StatusCode: checkFailed, Status: listFindings(refusalHeading, found)}
}

// checkSkew returns an error unless all nodes, and the level, are at least those of the previous release.
func checkSkew(ctx context.Context, api client.APIClient) error {
	all, err := api.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return err
	}
	var old []string
	for _, n := range all.Items {
		if node := (&store.Node{Node: n}); node.TooOld() {
			old = append(old, node.Hostname())
		}
	}
	if len(old) > 0 {
		slices.Sort(old)
		return refusal(
			"a rolling upgrade needs release "+store.PreviousRelease+" on every node, but meshd is older on "+strings.Join(old, ", "),
			"upgrade to "+store.PreviousRelease+" first, one release at a time; "+
				"or stop meshd on all nodes, install this release and reboot them",
			`nodes that are down count too; remove those that will not return with "meshctl node rm"`)
	}
	level, err := report.GetLevel.Do(ctx, meshapi.New(api))
	if err != nil {
		return err
	}
	if level.Level >= int(store.Floor) {
		return nil
	}
	step := level.Obstacle
	if step == "" {
		step = "wait until it has risen"
	}
	return refusal(fmt.Sprintf("its level is %d, and a rolling upgrade needs level %d: %s", level.Level, store.Floor, step))
}

// checkRisks runs all checks for an upgrade of nodes. With force, it returns their findings as a warning instead of an error.
func checkRisks(ctx context.Context, api client.APIClient, nodes []swarm.Node, force bool) (warning string, _ error) {
	if !slices.ContainsFunc(nodes, func(n swarm.Node) bool { return (&store.Node{Node: n}).Capability() < store.Capability }) {
		return "", nil
	}
	var risky []string
	for _, c := range risks {
		found, err := c(ctx, api)
		if err != nil && force {
			return err.Error(), nil
		} else if err != nil {
			return "", err
		}
		risky = append(risky, found...)
	}
	switch {
	case len(risky) == 0:
		return "", nil
	case force:
		return listFindings(riskHeading, risky), nil
	}
	return "", cli.StatusError{StatusCode: checkFailed, Status: listFindings(riskHeading, risky) + riskAdvice}
}
