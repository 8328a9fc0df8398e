// Package checks implements the core's checks for problems with nodes, services, tasks, links between nodes, and labels.
//
// [All] returns the checks. Package problems runs them on the leader, and the doctor on request. Each feature provides its own checks.
package checks

import (
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/store"
)

// All returns the core's checks.
func All() []check.Check {
	return []check.Check{
		nodeConditions(),
		nodeCheck(),
		serviceCheck(),
		check.Cluster(nil, checkSize),
		levelCheck(),
		check.Cluster(nil, checkRoot),
		portCheck(),
		check.Cluster(nil, checkOldPorts),
		check.Cluster(nil, checkMetadata),
		check.Cluster(nil, checkClusterLabels),
		labelCheck((*store.View).Nodes, (*store.View).Node, check.OfNode),
		labelCheck((*store.View).Services, (*store.View).Service, check.OfService),
		labelCheck((*store.View).Networks, (*store.View).Network, ofNetwork),
		labelCheck((*store.View).Secrets, (*store.View).Secret, ofSecret),
		labelCheck((*store.View).Configs, (*store.View).Config, ofConfig),
	}
}

// Unwritable returns the problem of a manager whose disk fails. That manager lists it by itself, since it may be unable to store it.
func Unwritable(n *store.Node, is store.Condition) *store.Problem {
	p := conditionOfNode(n, is).Problem
	p.ID, p.Reason, p.Cause = check.ID(store.KindNode, n.ID, p.Check, ""), string(is.Type), p.Cause+": "+is.Error
	return &p
}
