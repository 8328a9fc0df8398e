// Package arrival finds published ports and HTTP routes that clients cannot reach.
//
// [Addresses] reports addresses that no node has. [Firewalls] and [Closed] report ports that a host firewall blocks. [Listeners] reports
// ports on which the task does not listen.
package arrival

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

const (
	// InterfacesPath returns a node's []plan.Interface through its tunnel.
	InterfacesPath = "/arrival/interfaces"

	askTimeout   = 2 * time.Second
	parallelAsks = 64
	addressCheck = "publishing"
)

// Cluster is a manager's access to the state and the nodes.
type Cluster interface {
	Store() *store.Store
	Nodes() http.RoundTripper
}

// Addresses reports the interfaces and addresses that services are published on, but that no node has.
func Addresses(ctx context.Context, c Cluster, services ...*swarm.ServiceSpec) (out []report.Finding) {
	users := map[string][]string{}
	for _, s := range services {
		for _, item := range missing(selected(s.Labels), nil) {
			users[item] = append(users[item], s.Name)
		}
	}
	if len(users) == 0 {
		return nil
	}
	items, silent := askNodes(ctx, c, slices.Sorted(maps.Keys(users)))
	for _, item := range items {
		f := report.Finding{
			Check: addressCheck, Level: report.Problem,
			Says:   fmt.Sprintf("service %s is published on %q, which matches no address of any node", some(users[item]), item),
			Advice: "correct it in " + label.Publish + ", " + label.HTTPPublish + " or ports, unless a node gets that address or interface later",
		}
		if len(silent) > 0 {
			f.Level, f.Says = report.Skipped, f.Says+" that responded (unknown: "+some(silent)+")"
		}
		out = append(out, f)
	}
	return out
}

// Default reports the items of a node's --publish-on that the node does not have.
func Default(list string, interfaces []plan.Interface) (out []report.Finding) {
	for _, item := range missing(strings.Split(list, ","), interfaces) {
		out = append(out, report.Finding{
			Check: addressCheck, Level: report.Problem, Says: fmt.Sprintf("%q in meshd --publish-on matches no address of this node", item),
			Advice: "correct the flag and restart meshd, unless the node gets that address or interface later",
		})
	}
	return out
}

// selected returns the items of all lists of addresses in a service's labels.
func selected(labels map[string]string) (items []string) {
	for key, list := range labels {
		if key == label.Publish || strings.HasPrefix(key, label.Publish+".") {
			items = append(items, strings.Split(list, ",")...)
		}
	}
	routes, _ := route.Parse(labels) // invalid ones are not served
	for _, r := range routes {
		items = append(items, slices.DeleteFunc(strings.Split(r.Publish, ","), publish.ToDevices)...)
	}
	return items
}

// missing returns the items that select neither loopback nor an address of the interfaces.
func missing(items []string, interfaces []plan.Interface) (out []string) {
	for _, item := range items {
		item = strings.TrimSpace(item)
		s, err := publish.Parse(item)
		has := func(i plan.Interface) bool {
			return slices.ContainsFunc(i.Addrs, func(a netip.Addr) bool { return s[0].Selects(i.Name, a) })
		}
		if err == nil && item != publish.WithinDefault && !s[0].Loopback() && !slices.ContainsFunc(interfaces, has) {
			out = append(out, item)
		}
	}
	return out
}

// askNodes returns the items that no node has, and the nodes that did not say. It stops asking when all items are found.
func askNodes(ctx context.Context, c Cluster, items []string) (left, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var nodes []*store.Node
	c.Store().View(func(v *store.View) { nodes = slices.Clone(v.Nodes()) })
	ask := tunnel.Ask[[]plan.Interface](c.Nodes(), InterfacesPath)
	rpc.AskAll(ctx, nodes, rpc.Fanout{Parallel: parallelAsks}, ask, func(i int, interfaces []plan.Interface, err error) {
		if err != nil {
			silent = append(silent, nodes[i].Hostname())
		} else if items = missing(items, interfaces); len(items) == 0 {
			cancel()
		}
	})
	return items, silent
}

// some returns the first few different words.
func some(words []string) string {
	const named = 5
	return phrase.Some(slices.Compact(slices.Sorted(slices.Values(words))), named)
}
