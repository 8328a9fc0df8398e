package report

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/overlay/userchain"
)

// Check is the result of comparing the desired state with the actual state of one node.
type Check struct {
	// Node is the node's ID. Hostname is empty if the managers do not know it.
	Node, Hostname string
	// DataPath is the driver that carries packets, and the reason for choosing it.
	DataPath string
	// Networks and Tasks count the objects that the managers sent to the node.
	Networks, Tasks int
	Differences     []Difference
	// Ejected lists tasks that get no new connections from this node for a while because they failed. They are not
	// differences.
	Ejected []Ejected
	// UserChains are the node's chains DOCKER-USER that may deny packets.
	UserChains UserChains `json:",omitempty"`
	// Error is the reason why the node sent no report. All other fields are empty then.
	Error string `json:",omitempty"`
}

// UserChains are chains DOCKER-USER of one node.
type UserChains []userchain.Chain

// Differing returns the rules that do not treat the published ports of a service with these labels as they would under Docker.
func (all UserChains) Differing(labels map[string]string, ports []swarm.PortConfig) (rules []string) {
	var open []userchain.Port
	for _, p := range ports {
		places := publish.Places(labels, p.PublishedPort)
		outside := func(place string) bool { return !strings.HasPrefix(place, "127.") && place != "[::1]" }
		if places == nil || slices.ContainsFunc(places, outside) {
			open = append(open, userchain.Port{Protocol: cmp.Or(string(p.Protocol), "tcp"), Published: p.PublishedPort, Target: p.TargetPort})
		}
	}
	for _, c := range all {
		rules = append(rules, c.Differing(open)...)
	}
	slices.Sort(rules)
	return slices.Compact(rules)
}

// DifferingForTasks returns the rules that do not treat the connections of tasks as they would under Docker.
func (all UserChains) DifferingForTasks() (rules []string) {
	for _, c := range all {
		rules = append(rules, c.DifferingForTasks()...)
	}
	slices.Sort(rules)
	return slices.Compact(rules)
}

// AdviceForTasks says how to get the effect of such rules. They may be unknown.
func AdviceForTasks(rules []string) string {
	ranges := cmp.Or(strings.Join(userchain.Destinations(rules), " "), "RANGE")
	return "to close a range for all tasks, run `meshctl policy restrict " + ranges + "`. Or insert the rule again at the top of the chain, " +
		"with mv+ in place of the bridge. Between services, use the labels mesh.allow.to and mesh.allow.from"
}

// Advice says what to do about the rules of Differing.
func (all UserChains) Advice() string {
	if slices.ContainsFunc(all, func(c userchain.Chain) bool { return !c.Called }) {
		return "start meshd without --keep-firewall and --bypass-firewall, or move the rules to INPUT"
	}
	if slices.ContainsFunc(all, func(c userchain.Chain) bool { return c.Forwarded }) {
		return "match the client and the port, but not the container's address or bridge; the interfaces of tasks are mv+"
	}
	return "match the client with -s or -i, and the port with -m conntrack --ctorigdstport, since rules see the node's address and the " +
		"published port, not those of the container. They see only a connection's first packet, so add --ctstate NEW to those that " +
		"count packets or match responses. Use RETURN in place of ACCEPT, which overrules INPUT"
}

// Checks contains the reports of all nodes that answered.
type Checks struct {
	Reports []Check
	// Partial is true if the node that received the request is a worker, which only checks itself.
	Partial bool
}

// Ejected is a task that gets no new connections because it failed.
type Ejected struct {
	Service, Network string
	// Task is empty if the managers have removed it.
	Task    string
	Addr    netip.Addr
	Why     string
	Seconds int // until it gets connections again
}

// Difference is one deviation from the desired state.
type Difference struct {
	// Part is overlay, balancer, resolver, node (changes that the node has not applied yet), or manager (changes that other
	// nodes have not acknowledged to this manager).
	Part, Kind, What string
	// Want and Have describe the desired and the actual state for users.
	Want, Have string
}

// Flow is a connection that this node forwards to a backend.
type Flow struct {
	// Service is empty if the service was removed in the meantime.
	Service  string
	Network  string
	Protocol string
	Client   netip.AddrPort
	// To is the address that the client connected to. Backend is the address of the task.
	To, Backend netip.AddrPort
	// Task and Node belong to the backend. They are empty if the managers do not know them.
	Task, Node string
	// Origin is where the client runs: container, node (a process of this node), device or outside.
	Origin string
	// Device is the name of the client if its Origin is device.
	Device string `json:",omitempty"`
	// State is open, idle or closing.
	State       string
	IdleSeconds int
}

// Trace is the path of a packet from a container of this node, as far as this node's kernel determines it. No packet is sent.
type Trace struct {
	From, To string
	Steps    []Step
	// Reaches reports whether at least one path reaches the destination, or a step that is Skipped.
	Reaches bool
	// Limits say what differs on this path from a plain container. docs/differences.md has them all.
	Limits []string `json:",omitempty"`
}

// Step is one decision on the path.
type Step struct {
	// Hop is the kind of step: container, name, network, policy, vip, port, endpoint, tunnel, direct, encryption, mtu, response, egress or firewall.
	Hop string
	// Says describes the decision.
	Says string
	// OK is false if the path ends here. Advice then says what to do.
	OK     bool
	Advice string
	// Unseen is true if the trace cannot judge this step. OK is then true as well.
	Unseen bool `json:",omitempty"`
}

// NetPath is the path prefix of reports about a node's data plane. A node serves them on its socket and, for managers,
// through its tunnel.
const NetPath = "/mesh/net/"

// EncryptRequest adds the option "encrypted" to a network.
type EncryptRequest struct {
	// Network is its name or ID.
	Network string
}
