package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

func nodeUpgrade(dockerCLI command.Cli) *cobra.Command {
	var pkg, user string
	cmd := &cobra.Command{
		Use:   "upgrade --package FILE [NODE...]",
		Short: "Upgrade meshd on one node after the other, over ssh",
		Long: "Upgrade meshd on one node after the other, over ssh. Managers come first and the leader is the last of them, because newer\n" +
			"managers understand older workers, not the reverse. The next node follows when the upgraded one is back in the swarm. If one\n" +
			"does not come back within a minute, the upgrade ends there. Tasks and connections go on. Without a NODE, all nodes are\n" +
			"upgraded; those that are down make it fail before it begins. This node needs no ssh.",
		RunE: func(cmd *cobra.Command, refs []string) error {
			ctx, api := cmd.Context(), dockerCLI.Client()
			file, err := readPackage(ctx, pkg)
			if err != nil {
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
			for i, n := range nodes {
				fmt.Fprintf(dockerCLI.Out(), "%s (%d of %d): ", n.Description.Hostname, i+1, len(nodes))
				if err := upgrade(ctx, api, n, n.ID == info.Info.Swarm.NodeID, user, path.Ext(pkg), file); err != nil {
					fmt.Fprintln(dockerCLI.Out(), "failed")
					return fmt.Errorf("upgrade ended at node %s, %d of %d nodes are upgraded: %w", n.Description.Hostname, i, len(nodes), err)
				}
				fmt.Fprintln(dockerCLI.Out(), "upgraded")
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&pkg, "package", "", "`File` or URL of the .deb or .rpm of the version to install")
	cmd.Flags().StringVar(&user, "user", "root", "`User` on the other nodes: root, or one who may use sudo without a password")
	if err := cmd.MarkFlagRequired("package"); err != nil {
		panic(err) // the flag is defined above
	}
	return cmd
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

// waitForSwarm is run on the node after the installation. Its daemon is ready before the node is back in the swarm.
const waitForSwarm = `n=0
until [ "$(root meshctl info --format '{{.Swarm.LocalNodeState}}{{.Swarm.Error}}' 2>/dev/null)" = active ]; do
	n=$((n + 1))
	[ $n -lt 60 ] || { echo "meshd is not back in the swarm, see: journalctl -u meshd" >&2; exit 1; }
	sleep 1
done
`

// upgrade installs the package on a node, and returns when the node is back.
func upgrade(ctx context.Context, api client.APIClient, n swarm.Node, here bool, user, ext string, file []byte) error {
	c := exec.CommandContext(ctx, "sh", "-c", installScript(ext)+waitForSwarm)
	if !here {
		c = exec.CommandContext(ctx, "ssh", "--", user+"@"+n.Status.Addr, installScript(ext)+waitForSwarm)
	}
	c.Stdin = bytes.NewReader(file)
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	ctx, cancel := context.WithTimeout(ctx, upgradeTime)
	defer cancel()
	for {
		now, err := api.NodeInspect(ctx, n.ID, client.NodeInspectOptions{})
		if err == nil && isReadyAgain(now.Node) {
			return nil
		}
		var unreachable net.Error // this node's own daemon has restarted
		if err != nil && !errors.As(err, &unreachable) && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.New("the managers do not see it as ready again")
		case <-time.After(500 * time.Millisecond):
		}
	}
}
