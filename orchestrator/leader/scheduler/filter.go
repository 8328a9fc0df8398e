package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
)

// requirements holds what the tasks of one version of a service need from a node.
type requirements struct {
	version version
	rules   placement.Rules
	// rulesKey identifies the rules.
	rulesKey      string
	constraintErr error // set if the constraints cannot be parsed
	reservation   swarm.Resources
	ports         []swarm.PortConfig // in mode host
	maxReplicas   uint64
	preferences   []string
	// ingressPorts holds ports of the routing mesh, which tasks must not get.
	ingressPorts map[hostPort]bool
	// granted reports whether another stack has a grant for a port.
	granted func(network.IPProtocol, uint32) bool
	// services maps service IDs to their published ports and names.
	services map[string]publishedPorts
	plugins  []placement.Plugin
	// underPolicy is set if the node must enforce network policy.
	underPolicy bool
	// onOverlay is set unless the tasks are on the host's network. All others are on the mesh network.
	onOverlay bool
	// barred holds why the volumes of a task keep it from nodes, by their IDs.
	barred map[string]string
	// resumes lets a task continue the work of another, whatever the node's availability, labels and free space.
	resumes bool
	// inProject is set for the tasks of a Compose project.
	inProject bool
	// pin is set for the task of a pinned slot.
	pin *pin
}

// roomOn returns how much a task may reserve on a node.
func (req *requirements) roomOn(n *node) amount {
	if p := req.pin; p != nil && p.node == n {
		return n.unused().plus(p.soft)
	}
	return n.unused().minus(n.held)
}

func (req *requirements) serviceName(service string) string { return req.services[service].name }

// requirementsOf returns the requirements of a template. ports are the host-mode ports of
// its service.
func requirementsOf(v version, template *swarm.TaskSpec, ports []swarm.PortConfig) requirements {
	req := requirements{version: v, ports: ports, reservation: reservedBy(template), inProject: label.InProject(template.ContainerSpec)}
	req.rules, req.constraintErr = placement.RulesOf(template)
	req.rulesKey = fmt.Sprint(req.rules)
	if p := template.Placement; p != nil {
		req.maxReplicas = p.MaxReplicas
		for _, pref := range p.Preferences {
			if pref.Spread != nil {
				req.preferences = append(req.preferences, pref.Spread.SpreadDescriptor)
			}
		}
	}
	return req
}

// filter is one condition for a node. explain describes the nodes that fail it.
type filter struct {
	pass    func(n *node, req *requirements) bool
	explain func(failed []*node, req *requirements) string
}

// filters are checked in this order. A node is reported under the first one that it fails.
var filters = []filter{
	{func(n *node, req *requirements) bool { return placement.Open(n.Node) || req.resumes && up(n.Node) }, func(failed []*node, _ *requirements) string {
		return fmt.Sprintf("%s not available for new tasks", nodes(len(failed)))
	}},
	{hasResources, explainResources},
	{func(n *node, req *requirements) bool {
		return req.constraintErr == nil && (req.resumes || req.matches(n))
	}, explainConstraints},
	{func(n *node, req *requirements) bool { return req.rules.Permitted(n.Node) }, reasonOn("privileges and devices not allowed on ")},
	{func(n *node, req *requirements) bool { return placement.OnPlatform(req.rules.Platforms, n.Node) }, reasonOn(OtherPlatform)},
	{enforcesPolicy, reasonOn("network policy not supported by the kernel on ")},
	{reachesPeers, reasonOn("no path to other nodes yet on ")},
	{hasPlugins, explainPlugins},
	{func(n *node, req *requirements) bool { return req.resumes || placement.FullDisk(n.Node) == "" }, reasonOn(DiskFull)},
	{func(n *node, req *requirements) bool { return req.barred[n.ID] == "" }, explainBarred},
	{hasPorts, explainPorts},
	{func(n *node, req *requirements) bool {
		return req.maxReplicas == 0 || uint64(n.byService[req.version.service]+n.replaced[req.version.service]) < req.maxReplicas
	}, func([]*node, *requirements) string { return TooMany }},
}

// matches reports whether a node satisfies the constraints. A constraint that it does not satisfy
// becomes the first one, because most other nodes probably do not satisfy it either.
func (req *requirements) matches(n *node) bool {
	all := req.rules.Constraints
	i := placement.Unsatisfied(all, n.Node)
	if i >= 0 {
		all[0], all[i] = all[i], all[0]
	}
	return i < 0
}

func reasonOn(what string) func([]*node, *requirements) string {
	return func(failed []*node, _ *requirements) string { return what + nodes(len(failed)) }
}

func nodes(n int) string { return phrase.Count(n, "node") }

func reachesPeers(n *node, req *requirements) bool { return !req.onOverlay || !n.Unreached }

func hasPlugins(n *node, req *requirements) bool {
	return !slices.ContainsFunc(req.plugins, func(p placement.Plugin) bool { return p.MissingOn(n.Node) })
}

func hasResources(n *node, req *requirements) bool {
	if !req.roomOn(n).covers(amountOf(req.reservation)) {
		return false
	}
	_, ok := n.pickGenerics(req.reservation.GenericResources)
	return ok
}

// fits reports whether a node passes all filters.
func (req *requirements) fits(n *node) bool { return req.firstFailed(n) < 0 }

// firstFailed returns the index of the first filter that a node fails, or -1 if there is
// none.
func (req *requirements) firstFailed(n *node) int {
	for i := range filters {
		if !filters[i].pass(n, req) {
			return i
		}
	}
	return -1
}

// explainFailure returns the reason why none of the nodes qualifies.
func (req *requirements) explainFailure(all []*node) string {
	failed := make([][]*node, len(filters))
	for _, n := range all {
		if i := req.firstFailed(n); i >= 0 {
			failed[i] = append(failed[i], n)
		}
	}
	var reasons []string
	for i, ns := range failed {
		if len(ns) > 0 {
			reasons = append(reasons, filters[i].explain(ns, req))
		}
	}
	if len(reasons) == 0 {
		return NoNode
	}
	return NoNode + " (" + strings.Join(reasons, "; ") + ")"
}
