package nodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/web/webapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// A check returns what an upgrade from the previous release would affect. Each finding names its remedy.
type check func(survey) []string

var (
	// blockers find what would keep the new daemon from starting. --force does not override them.
	blockers = []check{removedFlags}
	// risks has one check for each default that this release changes, if the change can harm a running service.
	risks = []check{unpinnedVolumes, newlyPinned, jobsWithoutRetry, unlimitedLogs, ignoredUserChains, plainHTTP}
	// notices are about new defaults that take nothing from a running task, or only what it should never have had. They stop no upgrade.
	notices = []check{encryptedTraffic, publishedPorts, readOnlySockets, hiddenVariables, privateNames, metadataServices, registryLogins}
)

// survey describes a cluster before its upgrade.
type survey struct {
	// declared is the result of declaredVolumes.
	declared map[string]map[string]struct{}
	// labels are those of the swarm.
	labels map[string]string
	// trusted is the value that label.Trusted will have.
	trusted string
	// size is the number of all nodes.
	size     int
	services []swarm.Service
	problems report.Problems
	http     routing.Status
	// nodes are the nodes to upgrade that run the previous release.
	nodes []surveyedNode
}

// surveyedNode describes a node before its upgrade.
type surveyedNode struct {
	name string
	// flags has the names of the flags in MESHD_FLAGS, without dashes.
	flags     []string
	dataPlane report.Check
	// vpn is the subnet of the VPN in which the node has its address, or zero.
	vpn netip.Prefix
}

// checkFailed is the exit status of a check that has found something.
const checkFailed = 3

const (
	refusalHeading = "the cluster is not ready for this upgrade:"
	riskHeading    = "the upgrade changes defaults that this cluster relies on:"
	noticeHeading  = "these defaults change too:"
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
			"a rolling upgrade needs release "+previousRelease+" on every node, but meshd is older on "+strings.Join(old, ", "),
			"upgrade to "+previousRelease+" first, one release at a time; or stop meshd on all nodes, install this release and reboot them",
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

// checkRisks runs all checks for an upgrade of nodes, and prints the notices. With Force, it returns the risks as a warning instead of an
// error.
func checkRisks(ctx context.Context, dockerCLI command.Cli, nodes []swarm.Node, logins map[string]login, o UpgradeOptions) (string, error) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n swarm.Node) bool { return (&store.Node{Node: n}).Capability() >= store.Capability })
	if len(nodes) == 0 {
		return "", nil
	}
	s, err := takeSurvey(ctx, dockerCLI.Client(), nodes, logins)
	if err != nil && o.Force {
		return err.Error(), nil
	} else if err != nil {
		return "", err
	}
	s.trusted = cmp.Or(o.Trusted, s.labels[label.Trusted])
	if found := s.run(notices); len(found) > 0 {
		fmt.Fprintln(dockerCLI.Err(), "Note:", listFindings(noticeHeading, found))
	}
	blocking, risky := s.run(blockers), s.run(risks)
	switch {
	case len(blocking) > 0 && len(risky) > 0:
		return "", errors.Join(refusal(blocking...), errors.New(listFindings(riskHeading, risky)))
	case len(blocking) > 0:
		return "", refusal(blocking...)
	case len(risky) == 0:
		return "", nil
	case o.Force:
		return listFindings(riskHeading, risky), nil
	}
	return "", cli.StatusError{StatusCode: checkFailed, Status: listFindings(riskHeading, risky) + riskAdvice}
}

func (s survey) run(checks []check) (found []string) {
	for _, c := range checks {
		found = append(found, c(s)...)
	}
	return found
}

func takeSurvey(ctx context.Context, api client.APIClient, nodes []swarm.Node, logins map[string]login) (survey, error) {
	cluster, err := api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return survey{}, err
	}
	services, err := api.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return survey{}, err
	}
	s := survey{labels: cluster.Swarm.Spec.Labels, services: services.Items}
	s.problems, err = report.ListProblems.Do(ctx, meshapi.New(api))
	if err != nil {
		return s, fmt.Errorf("list the problems: %w", err)
	}
	if slices.ContainsFunc(s.services, func(s swarm.Service) bool { return label.AsksHTTP(s.Spec.Labels) }) {
		s.http, err = webapi.Status.Do(ctx, meshapi.New(api))
		if err != nil {
			return s, fmt.Errorf("list the host names: %w", err)
		}
	}
	s.declared, err = declaredVolumes(ctx, api, s.services)
	if err != nil {
		return s, err
	}
	dataPlanes, err := report.CheckNodes.Do(ctx, meshapi.New(api))
	if err != nil {
		return s, fmt.Errorf("check the firewalls of the nodes: %w", err)
	}
	s.size = len(dataPlanes.Reports)
	for _, n := range nodes {
		node := surveyedNode{name: n.Description.Hostname, vpn: vpnSubnet(ctx, logins[n.ID], n.Status.Addr)}
		node.flags, err = configuredFlags(ctx, logins[n.ID])
		if err != nil {
			return s, fmt.Errorf("check node %s: %w", node.name, err)
		}
		if i := slices.IndexFunc(dataPlanes.Reports, func(r report.Check) bool { return r.Node == n.ID }); i >= 0 {
			node.dataPlane = dataPlanes.Reports[i]
		}
		s.nodes = append(s.nodes, node)
	}
	return s, nil
}
