// Package limits states how much a cluster holds and how large the parts of a
// request may be. Without these limits a single request, or a script in a loop,
// could make the managers, the nodes or the raft log do unbounded work.
//
// A limit that Docker has too has Docker's value. The others leave room above
// what clusters are known to need; docs/limits.md lists those that users meet.
package limits

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// DefaultTasks is how many tasks all services together may ask for unless the
	// swarm has label.MaxTasks: twice as many as the benchmarks run on 1,000 nodes. A
	// manager needs about 8 KB of memory for each.
	DefaultTasks = 200_000
	// MaxTasks is the highest value of label.MaxTasks. The largest mesh network, a /8,
	// has no addresses for more.
	MaxTasks = 1 << 24
	// DefaultNodes is how many nodes may be listed, those that are down included, unless
	// the swarm has label.MaxNodes: ten times as many as in the benchmarks. Whoever has a join
	// token can add nodes, each of which all managers store and all nodes are told of.
	DefaultNodes = 10_000
	// MaxNodes is the highest value of label.MaxNodes.
	MaxNodes = 1 << 20
	// WaitingTasks is how many tasks of a service exist while no node has taken them.
	// The service gets more as soon as some are placed.
	WaitingTasks = 10_000
	// PublishedTasks is how many tasks the published ports of all services may lead to, counted for each port. Every node
	// knows the way to each, by IPv4 and IPv6, in tables of a million entries that all services share.
	PublishedTasks = 400_000
	// PublishedPorts is how many ports the services publish by the routing mesh. Each takes up to two of the 65,536 places that
	// nodes have for ports and virtual IPs.
	PublishedPorts = 30_000
	// HostPorts is how many ports in mode host all tasks may have together. They are stored with each task's state.
	HostPorts = 1_000_000
	// FirstDynamicPort and LastDynamicPort bound the ports for services that name none. It is Swarm's range, which lies below that of
	// client connections (ip_local_port_range). The routing mesh takes ports from its beginning, and mode host from its end.
	FirstDynamicPort, LastDynamicPort = 30000, 32767
	// namesPerTask is how many names the aliases and ports of all services may have for each task that the
	// swarm may have. Every node on a network keeps those of all services there, in about 400 bytes each.
	namesPerTask = 5
	// TasksOfRuns is how many tasks of a scheduled job may be at work when another run begins beside them, or
	// those of two runs if that is more.
	TasksOfRuns = 1000
	// TaskFiles is how many bytes the files of a task's secrets and configs may have
	// together. A node keeps them in memory for each of its tasks.
	TaskFiles = 44 << 20
	// History is how many tasks of a slot are kept at most, whatever the swarm's task
	// history limit is.
	History = 1000
	// HistoryOfService is how many tasks of a service are kept, two of each slot aside.
	HistoryOfService = 100_000
	// ServiceText is the size of the labels, aliases and names of ports of all services, counted for each of their
	// networks. One message tells a node of all that are on its networks.
	ServiceText = 128 << 20
	// Restarts is how many restarts are counted within the window of a restart policy.
	// Each is stored with the task; a policy that allows more has no limit.
	Restarts = 1000
)

// Objects of a cluster. Every manager has them all in memory.
const (
	Services = 20_000
	Networks = 20_000 // the default address pools have 17,920 subnets
	Secrets  = 20_000
	Configs  = 20_000
	// Deploys is how many deploys the history of each stack keeps.
	Deploys = 10
	// Data is the size of all secrets together, and of all configs together.
	Data = 1 << 30
)

// Parts of one object.
const (
	// Secret and Config are Docker's limits of their data, in bytes.
	Secret = 500 * 1024
	Config = 1000 * 1024
	// Template is the size of a service's task template as JSON. Three copies of it
	// must fit a log entry: the new one, the former one, and that of the tasks.
	Template = 500 * 1024
	// Labels is the size of all labels, or of all options, of an object.
	Labels = 256 * 1024
	// LogDriver is the size of the log driver for tasks that name none, with its options.
	LogDriver = 16 * 1024
	// LocalNetwork is the size of the labels and options of a network that nodes make by themselves. They are told
	// of it with each task, which may be on ServiceNetworks of them.
	LocalNetwork = 16 * 1024
	// NodeName is the length of the longest DNS name.
	NodeName = 253
	// EngineMemory is the least memory limit, and the least reservation, that Docker Engine takes.
	EngineMemory = 6 << 20
	// Argument is what Linux takes as one argument or variable of a program
	// (MAX_ARG_STRLEN), less the byte at its end.
	Argument = 128*1024 - 1
	// Ports is how many ports a service publishes; ranges of RTP have 16,384.
	Ports = 16_384
	// PortNames is the size of the names of a service's ports together, in bytes.
	PortNames = 128 * 1024
	// ServiceNetworks is how many networks a service is on. Each is an interface of
	// every task.
	ServiceNetworks = 100
	// Ranges is how many entries the label mesh.ranges has, and SecondAddrs how many of their addresses are inside the service's networks.
	Ranges      = 64
	SecondAddrs = 256
	// Aliases is how many further names a service has on one network.
	Aliases = 256
	// Mounts is how many mounts, secrets and configs a service has together.
	Mounts = 2000
	// Constraints and Preferences bound what the scheduler does for each node.
	Constraints = 256
	// PlacementText is the size of a service's constraints, platforms and preferences together, in bytes.
	PlacementText = 16 << 10
	Preferences   = 16
	// Generics is how many generic resources a task reserves. What it gets is stored with each task.
	Generics = 256
	// Subnets and AuxAddresses are those of one network.
	Subnets      = 256
	AuxAddresses = 4096
	// Pools is how many address pools a swarm has.
	Pools = 256
	// Addresses is how many managers a request to join names, and how many external
	// CAs a swarm has.
	Addresses = 100
)

// Tasks returns how many tasks the services of a swarm may ask for altogether.
func Tasks(c *store.Cluster) int { return number(c, label.MaxTasks, DefaultTasks, MaxTasks) }

// Nodes returns how many nodes a swarm may have.
func Nodes(c *store.Cluster) int { return number(c, label.MaxNodes, DefaultNodes, MaxNodes) }

// Names returns how many names the aliases and ports of all services may have altogether.
func Names(c *store.Cluster) int { return namesPerTask * max(Tasks(c), DefaultTasks) }

func number(c *store.Cluster, label string, usual, most int) int {
	if c == nil {
		return usual
	}
	n, err := parseLabel(c.Spec.Labels, label, usual, most)
	if err != nil {
		return usual // set by a version that did not check it
	}
	return n
}

// CheckSwarm returns an error if a swarm has a value of label.MaxTasks or label.MaxNodes that
// cannot be used.
func CheckSwarm(s swarm.Spec) error {
	_, tasks := parseLabel(s.Labels, label.MaxTasks, DefaultTasks, MaxTasks)
	_, nodes := parseLabel(s.Labels, label.MaxNodes, DefaultNodes, MaxNodes)
	return cmp.Or(tasks, nodes)
}

func parseLabel(labels map[string]string, label string, usual, most int) (int, error) {
	value, found := labels[label]
	if !found {
		return usual, nil
	}
	n, err := strconv.Atoi(value)
	if err != nil || n < 1 || n > most {
		return 0, fmt.Errorf("label %s=%s: must be a number between 1 and %d", label, value, most)
	}
	return n, nil
}

// RaftReserve is the disk space that a manager keeps for its log, in bytes. It holds thousands of changes, so users can still remove
// what has filled the disk.
const RaftReserve = 16 << 20

// Limits of devices: in a cluster, of one restricted user, and the stacks and networks of one.
const (
	Devices      = 2000
	UserDevices  = 20
	DeviceScopes = 64
)
