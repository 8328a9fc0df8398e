package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
)

// Parts of the error of a task that no node can run. The beginnings are the same as in Swarm.
const (
	NoNode        = "no suitable node"
	Overbooked    = "insufficient resources on "
	Constrained   = "scheduling constraints not satisfied on "
	OtherPlatform = "unsupported platform on "
	MissingPlugin = "missing plugin on "
	DiskFull      = "disk full on "
	PortTaken     = "host-mode port already in use on "
	TooMany       = "max replicas per node limit exceed"
	VolumeAway    = "volume "
)

// The error is stored with each waiting task, so it names only a few constraints, and only the beginning of long ones.
const maxNamedConstraints, maxConstraintText = 3, 100

// explainConstraints names the constraints that the nodes do not satisfy.
func explainConstraints(failed []*node, req *requirements) string {
	text := Constrained + nodes(len(failed))
	if req.constraintErr != nil {
		return text + ": " + req.constraintErr.Error()
	}
	var names []string
	for _, c := range req.rules.Constraints {
		violates := func(n *node) bool { return !placement.Match([]placement.Constraint{c}, n.Node) }
		if slices.ContainsFunc(failed, violates) {
			names = append(names, c.String())
		}
	}
	return text + ": " + shortList(names)
}

// explainPlugins names the plugins that the nodes lack.
func explainPlugins(failed []*node, req *requirements) string {
	var names []string
	for _, p := range req.plugins {
		if slices.ContainsFunc(failed, func(n *node) bool { return p.MissingOn(n.Node) }) {
			names = append(names, p.String())
		}
	}
	return MissingPlugin + nodes(len(failed)) + ": " + shortList(names)
}

// shortList joins the beginnings of the first names. It changes the slice.
func shortList(names []string) string {
	for i, name := range names {
		if len(name) > maxConstraintText {
			names[i] = strings.ToValidUTF8(name[:maxConstraintText], "") + "…"
		}
	}
	slices.Sort(names) // the order of constraints changes, see requirements.matches
	if more := len(names) - maxNamedConstraints; more > 0 {
		names = append(names[:maxNamedConstraints], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}

// explainResources names the reservations for which a node has not enough left. What is left changes often, so it is not part of the error.
func explainResources(failed []*node, req *requirements) string {
	want, short := req.reservation, map[string]bool{}
	for _, n := range failed {
		if want.NanoCPUs > 0 && req.roomOn(n).cpus < want.NanoCPUs {
			short[fmt.Sprintf("%g CPUs", cpus(want.NanoCPUs))] = true
		}
		if want.MemoryBytes > 0 && req.roomOn(n).memory < want.MemoryBytes {
			short[size(want.MemoryBytes)+" of memory"] = true
		}
		for _, w := range want.GenericResources {
			if _, ok := n.pickGenerics([]swarm.GenericResource{w}); !ok {
				kind, _, _ := parseGeneric(w)
				short["generic resource "+kind] = true
			}
		}
	}
	return Overbooked + nodes(len(failed)) + ": the service reserves " + strings.Join(slices.Sorted(maps.Keys(short)), ", ")
}
