package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Verdict lists the reasons why a node cannot take a task. There are none if it can.
type Verdict struct {
	NodeID   string
	Hostname string
	Reasons  []string `json:",omitempty"`
}

// Explain applies the filters of the scheduler to all nodes, for one task and the current
// state. It ignores the resources that the task itself already holds.
func Explain(v *store.View, t *store.Task) []Verdict {
	l := &Loop{}
	l.Reset(v)
	l.forget(t.ID)
	l.notePolicies(v, t)
	l.holdRoom(v)
	req := l.requirements(versionOf(t))
	req.pin = l.pins[t.ID]
	home := homeOf(v, volumes.NewLocator(v), t)
	var out []Verdict
	for _, n := range slices.SortedFunc(maps.Values(l.nodes), func(a, b *node) int {
		return cmp.Or(cmp.Compare(a.Hostname(), b.Hostname()), cmp.Compare(a.ID, b.ID))
	}) {
		reasons := req.reasons(n)
		if boundToNode(v, t) && n.ID != t.NodeID {
			reasons = append([]string{"the task of the global service belongs to another node"}, reasons...)
		}
		if c := home.Missing(n.ID); c != nil && home.Required {
			reasons = append(reasons, fmt.Sprintf("volume %s is on node %s", c.Name, c.Hostname))
		}
		if why := home.barred[n.ID]; why != "" || home.blocked {
			reasons = append(reasons, cmp.Or(why, home.awaits))
		}
		out = append(out, Verdict{NodeID: n.ID, Hostname: n.Hostname(), Reasons: reasons})
	}
	return out
}

// boundToNode reports whether a task was created for a certain node.
func boundToNode(v *store.View, t *store.Task) bool {
	s := v.Service(t.ServiceID)
	return s != nil && (s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil)
}

// reasons returns all reasons why a node cannot take a task.
func (req *requirements) reasons(n *node) []string {
	var out []string
	if !placement.Open(n.Node) {
		out = append(out, unavailable(n.Node))
	}
	if !hasResources(n, req) {
		out = append(out, req.missingResources(n)...)
	}
	if req.constraintErr != nil {
		out = append(out, req.constraintErr.Error())
	}
	for _, c := range req.rules.Constraints {
		if !placement.Match([]placement.Constraint{c}, n.Node) {
			out = append(out, "constraint "+c.String()+" does not hold")
		}
	}
	if !req.rules.Permitted(n.Node) {
		out = append(out, fmt.Sprintf("does not allow %s and %s, because its meshd runs without --allow-privileged", label.Privileged, label.Devices))
	}
	if p := n.Description.Platform; !placement.OnPlatform(req.rules.Platforms, n.Node) {
		out = append(out, fmt.Sprintf("the image does not support the platform %s/%s", p.OS, p.Architecture))
	}
	if !enforcesPolicy(n, req) {
		out = append(out, "its kernel cannot enforce the network policy of the task or its networks")
	}
	if !reachesPeers(n, req) {
		out = append(out, "has not reached another node through WireGuard since it joined")
	}
	for _, p := range req.plugins {
		if p.MissingOn(n.Node) {
			out = append(out, p.String()+" is not installed or not enabled")
		}
	}
	if why := placement.FullDisk(n.Node); why != "" {
		out = append(out, why)
	}
	if !hasPorts(n, req) {
		out = append(out, explainPorts([]*node{n}, req))
	}
	if have := n.byService[req.version.service]; req.maxReplicas > 0 && uint64(have) >= req.maxReplicas {
		out = append(out, fmt.Sprintf("has %d of at most %d tasks of the service per node", have, req.maxReplicas))
	}
	return out
}

func unavailable(n *store.Node) string {
	if n.Stopping {
		return "is shutting down or has shut down"
	}
	if n.Status.State != swarm.NodeStateReady {
		return "is " + string(cmp.Or(n.Status.State, swarm.NodeStateUnknown))
	}
	return "its availability is " + string(n.Spec.Availability)
}

// missingResources describes the reserved resources of which the node has not enough left.
func (req *requirements) missingResources(n *node) []string {
	have, want := n.Description.Resources, req.reservation
	var out []string
	if free := req.roomOn(n).cpus; want.NanoCPUs > free && want.NanoCPUs > 0 {
		out = append(out, fmt.Sprintf("needs %g CPUs, but only %g of %g are unreserved", cpus(want.NanoCPUs), cpus(free), cpus(have.NanoCPUs)))
	}
	if free := req.roomOn(n).memory; want.MemoryBytes > free && want.MemoryBytes > 0 {
		out = append(out, fmt.Sprintf("needs %s of memory, but only %s of %s is unreserved",
			size(want.MemoryBytes), size(free), size(have.MemoryBytes)))
	}
	for _, w := range want.GenericResources {
		if _, ok := n.pickGenerics([]swarm.GenericResource{w}); !ok {
			kind, count, name := parseGeneric(w)
			left, named := n.freeGenerics(kind)
			out = append(out, fmt.Sprintf("generic resource %s %s is asked for, %d left",
				kind, cmp.Or(name, fmt.Sprint(count)), max(left, int64(len(named)))))
		}
	}
	return out
}

func cpus(nano int64) float64 { return float64(nano) / 1e9 }
func size(bytes int64) string { return units.BytesSize(float64(bytes)) }
