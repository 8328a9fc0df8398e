package scheduler

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// A node with maxFailures within failureWindow is the last choice for a service, as in
	// Swarm.
	maxFailures   = 5
	failureWindow = 5 * time.Minute
)

// version identifies one version of a service's template.
type version struct {
	service string
	number  uint64
}

// reservation is what each task of a version reserves on its node.
type reservation struct {
	version version
	amount
}

// amount is a quantity of processors and memory.
type amount struct{ cpus, memory int64 }

func (a amount) plus(b amount) amount  { return amount{a.cpus + b.cpus, a.memory + b.memory} }
func (a amount) minus(b amount) amount { return amount{a.cpus - b.cpus, a.memory - b.memory} }

// covers reports whether a is enough for a reservation. a is negative on a node that is overbooked.
func (a amount) covers(want amount) bool {
	return (want.cpus <= 0 || a.cpus >= want.cpus) && (want.memory <= 0 || a.memory >= want.memory)
}

// reservedBy returns what the tasks of a template reserve. Compose ignores reserved processors, so a project reserves none.
func reservedBy(template *swarm.TaskSpec) (r swarm.Resources) {
	if given := template.Resources; given != nil && given.Reservations != nil {
		r = *given.Reservations
	}
	if label.InProject(template.ContainerSpec) {
		r.NanoCPUs = 0
	}
	return r
}

func amountOf(r swarm.Resources) amount { return amount{r.NanoCPUs, r.MemoryBytes} }

// usage is what a task uses on its node.
type usage struct {
	*reservation
	// active is set if the task should run. A task that is being stopped still holds its
	// resources, but does not count when tasks are spread.
	active bool
	// successor is the ID of the task that is going to replace this one, or "".
	successor string
	// exclusive holds what no other task can use, or nil.
	exclusive *exclusive
}

// exclusive holds resources of a node that only one task can use.
type exclusive struct {
	generics []swarm.GenericResource
	ports    []hostPort
}

func exclusiveOf(generics []swarm.GenericResource, ports []hostPort) *exclusive {
	if len(generics)+len(ports) == 0 {
		return nil
	}
	return &exclusive{generics, ports}
}

// node is a node with the resources that its tasks use.
type node struct {
	*store.Node
	active    int
	byService map[string]int
	// replaced counts the active tasks with a successor by service. They are in neither of the counts above.
	replaced map[string]int
	amount
	// held is kept for pinned slots whose tasks do not have it now.
	held  amount
	ports map[hostPort]int
	// exclusive holds the tasks with exclusive resources, by ID. It and failures are nil on
	// most nodes.
	exclusive map[string]usage
	failures  map[version][]time.Time
}

func newNode(n *store.Node) *node {
	return &node{Node: n, byService: map[string]int{}, replaced: map[string]int{}}
}

// unused returns what no task on the node has reserved.
func (n *node) unused() amount { return amountOf(n.Description.Resources).minus(n.amount) }

// add counts a task on the node if sign is 1, and removes it if sign is -1.
func (n *node) add(id string, u usage, sign int) {
	if u.active {
		counts := n.replaced
		if u.successor == "" {
			counts = n.byService
			n.active += sign
		}
		if counts[u.version.service] += sign; counts[u.version.service] == 0 {
			delete(counts, u.version.service)
		}
	}
	n.cpus += int64(sign) * u.cpus
	n.memory += int64(sign) * u.memory
	if u.exclusive == nil {
		return
	}
	if n.exclusive == nil {
		n.exclusive, n.ports = map[string]usage{}, map[hostPort]int{}
	}
	if n.exclusive[id] = u; sign < 0 {
		delete(n.exclusive, id)
	}
	for _, p := range u.exclusive.ports {
		if n.ports[p] += sign; n.ports[p] == 0 {
			delete(n.ports, p)
		}
	}
}

// recordFailure records that a task failed on the node.
func (n *node) recordFailure(v version, at time.Time) {
	recent := slices.DeleteFunc(n.failures[v], func(t time.Time) bool { return at.Sub(t) > failureWindow })
	if n.failures == nil {
		n.failures = map[version][]time.Time{}
	}
	n.failures[v] = append(recent, at)
}

// recentFailures returns the number of recent failures, or zero while there are fewer than
// maxFailures.
func (n *node) recentFailures(v version, now time.Time) int {
	count := 0
	for _, at := range n.failures[v] {
		if now.Sub(at) <= failureWindow {
			count++
		}
	}
	if count < maxFailures {
		return 0
	}
	return count
}

// pickGenerics selects generic resources for a reservation. ok is false if the node has not
// enough of them left. If a reservation asks for a number of named resources, it selects as
// many names.
func (n *node) pickGenerics(want []swarm.GenericResource) (got []swarm.GenericResource, ok bool) {
	for _, w := range want {
		kind, count, name := parseGeneric(w)
		if name == "" && count <= 0 { // earlier versions accepted negative values
			continue
		}
		free, named := n.freeGenerics(kind)
		switch {
		case name != "":
			if !slices.Contains(named, name) {
				return nil, false
			}
			got = append(got, w)
		case int64(len(named)) >= count && len(named) > 0:
			for _, value := range named[:count] {
				got = append(got, swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: kind, Value: value}})
			}
		case free >= count:
			got = append(got, w)
		default:
			return nil, false
		}
	}
	return got, true
}

// freeGenerics returns what the node has left of a kind, as a count or as names.
func (n *node) freeGenerics(kind string) (count int64, names []string) {
	for _, r := range n.Description.Resources.GenericResources {
		if k, c, name := parseGeneric(r); k == kind && name != "" {
			names = append(names, name)
		} else if k == kind {
			count += c
		}
	}
	for _, u := range n.exclusive {
		for _, r := range u.exclusive.generics {
			if k, c, name := parseGeneric(r); k == kind && name != "" {
				names = slices.DeleteFunc(names, func(s string) bool { return s == name })
			} else if k == kind {
				count -= c
			}
		}
	}
	return count, names
}

func parseGeneric(r swarm.GenericResource) (kind string, count int64, name string) {
	switch {
	case r.NamedResourceSpec != nil:
		return r.NamedResourceSpec.Kind, 1, r.NamedResourceSpec.Value
	case r.DiscreteResourceSpec != nil:
		return r.DiscreteResourceSpec.Kind, r.DiscreteResourceSpec.Value, ""
	}
	return "", 0, ""
}
