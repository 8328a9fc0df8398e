package nodes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// UpgradeOptions are the flags of `node upgrade`.
type UpgradeOptions struct {
	Package, User string
	// Trusted is the value for label.Trusted, or "" to leave it.
	Trusted      string
	Check, Force bool
}

// Upgrade installs a package on the nodes in refs, or on all nodes, one after the other.
func Upgrade(ctx context.Context, dockerCLI command.Cli, refs []string, o UpgradeOptions) error {
	if o.Package == "" && !o.Check {
		return errors.New("--package is empty: want a .deb or .rpm")
	}
	if _, err := label.ParseTrusted(o.Trusted); err != nil {
		return fmt.Errorf("--trusted-subnets: %w", err)
	}
	api := dockerCLI.Client()
	file, err := readPackage(ctx, o.Package)
	if err != nil {
		return err
	}
	if err := checkSkew(ctx, api); err != nil {
		return err
	}
	nodes, err := nodesToUpgrade(ctx, api, refs)
	if err != nil {
		return err
	}
	info, err := api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return err
	}
	f, logins := newFinder(dockerCLI, o.User), map[string]login{}
	for _, n := range nodes {
		if logins[n.ID], err = f.node(ctx, n, n.ID == info.Info.Swarm.NodeID); err != nil {
			return fmt.Errorf("cannot run commands on node %s, so nothing was changed:\n%w\n"+
				"Name the user with --user, or say how ssh reaches the node: meshctl node update --label-add %s=USER@HOST %s", n.Description.Hostname, err, label.SSH, n.ID)
		}
	}
	warning, err := checkRisks(ctx, api, nodes, o.Force)
	if err != nil || o.Check {
		return err
	}
	if warning != "" {
		fmt.Fprintln(dockerCLI.Err(), "Warning:", warning)
	}
	script := installScripts[path.Ext(o.Package)] + rejoinScript
	if o.Force {
		script = "MESHD_UPGRADE=force\n" + script
	}
	return upgradeAll(ctx, api, dockerCLI.Out(), nodes, func(n swarm.Node) (version string, err error) {
		facts, err := logins[n.ID].run(ctx, script, bytes.NewReader(file), dockerCLI.Out(), io.Discard)
		if err != nil {
			return "", err
		}
		if m := VersionLine.FindStringSubmatch(facts["version"]); m != nil {
			version = m[1]
		}
		if err := awaitReady(ctx, api, n, version); err != nil || o.Trusted == "" || n.ID != nodes[len(nodes)-1].ID {
			return version, err
		}
		return version, storeTrusted(ctx, api, o.Trusted)
	})
}

// storeTrusted sets the trusted subnets.
func storeTrusted(ctx context.Context, api client.SwarmAPIClient, subnets string) error {
	if _, err := changeLabel(ctx, api, label.Trusted, func(string) string { return subnets }); err != nil {
		return fmt.Errorf("set the trusted subnets: %w", err)
	}
	return nil
}

// stillHeld is the end of messages after which the level of the swarm remains held.
const stillHeld = `The level of the swarm stays held, so that nodes can go back. "meshctl swarm level --release" lets it rise`

// upgradeAll upgrades nodes while it holds the level of the swarm. install returns the version that a node has afterwards.
func upgradeAll(ctx context.Context, api client.APIClient, out io.Writer, nodes []swarm.Node, install func(swarm.Node) (string, error)) error {
	_, err := ChangeHold(ctx, api, func(holder string) string { return cmp.Or(holder, report.HeldByUpgrade) })
	if err != nil {
		return fmt.Errorf("hold the level of the swarm: %w", err)
	}
	var version string
	for i, n := range nodes {
		fmt.Fprintf(out, "%s (%d of %d): installing and restarting ... ", n.Description.Hostname, i+1, len(nodes))
		if version, err = install(n); err != nil {
			fmt.Fprintln(out, "failed")
			return fmt.Errorf("upgrade stopped at node %s, %d of %d nodes are upgraded: %w\n%s", n.Description.Hostname, i, len(nodes), err, stillHeld)
		}
		fmt.Fprintln(out, "upgraded to", terminal.Printable(cmp.Or(version, "an unknown version")))
	}
	if err := releaseAfterUpgrade(ctx, api, out, nodes, version); err != nil {
		return fmt.Errorf("the nodes are upgraded, but: %w\n%s", err, stillHeld)
	}
	return nil
}

// releaseAfterUpgrade releases the hold of an upgrade, unless nodes other than the upgraded ones have another version.
func releaseAfterUpgrade(ctx context.Context, api client.APIClient, out io.Writer, upgraded []swarm.Node, version string) error {
	all, err := api.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return err
	}
	var left []string
	for _, n := range all.Items {
		done := slices.ContainsFunc(upgraded, func(u swarm.Node) bool { return u.ID == n.ID })
		if has := n.Description.Engine.Labels[label.Version]; !done && (has == "" || has != version) {
			left = append(left, n.Description.Hostname)
		}
	}
	if len(left) > 0 {
		slices.Sort(left)
		fmt.Fprintf(out, "Not upgraded yet: %s\n%s\n", strings.Join(left, ", "), stillHeld)
		return nil
	}
	holder, err := ChangeHold(ctx, api, func(holder string) string {
		if holder == report.HeldByUpgrade {
			return ""
		}
		return holder
	})
	if err == nil && holder != "" {
		fmt.Fprintln(out, stillHeld)
	}
	return err
}

// nodesToUpgrade returns the nodes in the order in which they are upgraded. All have to be ready.
func nodesToUpgrade(ctx context.Context, api client.APIClient, refs []string) ([]swarm.Node, error) {
	var nodes []swarm.Node
	if len(refs) == 0 {
		all, err := api.NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return nil, err
		}
		nodes = all.Items
	}
	for _, ref := range refs {
		n, err := api.NodeInspect(ctx, ref, client.NodeInspectOptions{})
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n.Node)
	}
	var errs error
	for _, n := range nodes {
		if !isReadyAgain(n) {
			errs = errors.Join(errs, fmt.Errorf("node %s is %s: bring it back, remove it, or name the nodes to upgrade", n.Description.Hostname, n.Status.State))
		}
	}
	sortForUpgrade(nodes)
	return slices.CompactFunc(nodes, func(a, b swarm.Node) bool { return a.ID == b.ID }), errs
}

// sortForUpgrade sorts managers before workers, and the leader last among the managers.
func sortForUpgrade(nodes []swarm.Node) {
	rank := func(n swarm.Node) int {
		switch {
		case n.ManagerStatus == nil:
			return 2
		case n.ManagerStatus.Leader:
			return 1
		}
		return 0
	}
	slices.SortFunc(nodes, func(a, b swarm.Node) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Description.Hostname, b.Description.Hostname), cmp.Compare(a.ID, b.ID))
	})
}

// isReadyAgain reports whether a node works and, if it is a manager, the others reach it.
func isReadyAgain(n swarm.Node) bool {
	return n.Status.State == swarm.NodeStateReady && (n.ManagerStatus == nil || n.ManagerStatus.Reachability == swarm.ReachabilityReachable)
}

// upgradeTime bounds the wait for a node after its upgrade.
const upgradeTime = time.Minute

// VersionLine matches the answer to --version.
var VersionLine = regexp.MustCompile(`(?m)^meshctl version (\S+),`)

// awaitReady waits until the managers see a node as ready with a version, unless that is empty.
// Any error may pass: the upgrade of a manager breaks connections to it, and may cause an election.
func awaitReady(ctx context.Context, api client.APIClient, n swarm.Node, version string) error {
	return retry(ctx, upgradeTime, func(ctx context.Context) error {
		now, err := api.NodeInspect(ctx, n.ID, client.NodeInspectOptions{})
		switch runs := now.Node.Description.Engine.Labels[label.Version]; {
		case err != nil:
			return fmt.Errorf("cannot ask the managers whether it is ready again: %w", err)
		case !isReadyAgain(now.Node):
			return errors.New("the managers do not see it as ready again; on that node, see: journalctl -u meshd")
		case version != "" && runs != version: // policy-rc.d can forbid the restart, and a unit can name another program
			return fmt.Errorf("version %s is installed, but %s still runs; on that node, run: sudo systemctl restart meshd", version, runs)
		}
		return nil
	})
}

// retry calls try until it succeeds. After the timeout, it returns the last error.
func retry(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if !tick.Sleep(ctx, 500*time.Millisecond) {
			return err
		}
	}
}
