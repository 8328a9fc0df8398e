package arrival

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/singleflight"

	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/overlay/policy"
)

const (
	// FirewallPath returns a node's plan.Firewall through its tunnel.
	FirewallPath = "/arrival/firewall"

	firewallTimeout = time.Second
	// firewallAge is how long the responses serve, so that a stack asks once for all its services.
	firewallAge = 2 * time.Second
)

// Firewalls asks the nodes which ports their firewalls block. The zero value is ready for use.
type Firewalls struct {
	asking singleflight.Group
	// asked and byNode belong to the call in asking.
	asked  time.Time
	byNode map[string]plan.Firewall
}

// Warnings names the nodes that block some ports of a service, with the command that opens them. Silent nodes are left out.
func (f *Firewalls) Warnings(ctx context.Context, c Cluster, service string, ports []policy.Ports) (out []string) {
	if len(ports) == 0 {
		return nil
	}
	nodes := map[[2]string][]string{}
	for name, firewall := range f.read(ctx, c) {
		if closed, command := firewall.Closed(ports); len(closed) > 0 {
			same := [2]string{plan.PortList(closed), command}
			nodes[same] = append(nodes[same], name)
		}
	}
	for same, names := range nodes {
		out = append(out, fmt.Sprintf("service %s publishes %s, but the firewall of %s has no rule for that. "+
			"To admit everybody, run there as root: %s", service, same[0], protocol.Printable(some(names)), same[1]))
	}
	slices.Sort(out)
	return out
}

func (f *Firewalls) read(ctx context.Context, c Cluster) map[string]plan.Firewall {
	found, _, _ := f.asking.Do("", func() (any, error) {
		if time.Since(f.asked) >= firewallAge {
			f.byNode = askFirewalls(context.WithoutCancel(ctx), c)
			f.asked = time.Now()
		}
		return f.byNode, nil
	})
	return found.(map[string]plan.Firewall)
}

// askFirewalls returns the firewalls that have gates, by the names of their nodes.
func askFirewalls(ctx context.Context, c Cluster) map[string]plan.Firewall {
	ctx, cancel := context.WithTimeout(ctx, firewallTimeout)
	defer cancel()
	var nodes []*store.Node
	c.Store().View(func(v *store.View) {
		nodes = slices.DeleteFunc(slices.Clone(v.Nodes()), func(n *store.Node) bool { return n.Status.State != swarm.NodeStateReady })
	})
	found, ask := map[string]plan.Firewall{}, tunnel.Ask[plan.Firewall](c.Nodes(), FirewallPath)
	rpc.AskAll(ctx, nodes, rpc.Fanout{Parallel: parallelAsks}, ask, func(i int, firewall plan.Firewall, _ error) {
		found[nodes[i].Hostname()] = firewall
	})
	maps.DeleteFunc(found, func(_ string, firewall plan.Firewall) bool { return len(firewall.Gates) == 0 })
	return found
}

// Closed reports the published ports that the firewall of this node keeps closed. That may be what its owner wants.
func Closed(firewall plan.Firewall, ports []policy.Ports) []report.Finding {
	closed, command := firewall.Closed(ports)
	if len(closed) == 0 {
		return nil
	}
	return []report.Finding{{
		Check: addressCheck, Level: report.OK, Says: "the firewall has no rule for the published ports " + plan.PortList(closed),
		Advice: "to admit everybody, run as root: " + command,
	}}
}
