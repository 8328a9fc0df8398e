package scheduler

import (
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// enforcesPolicy reports whether a node can enforce network policy, if the tasks need that.
func enforcesPolicy(n *node, req *requirements) bool {
	return !req.underPolicy || n.Supports(capability.NetworkPolicy)
}

// notePolicies records which of the tasks need a node that enforces network policy. That is skipped if all nodes do.
func (l *Loop) notePolicies(v *store.View, tasks ...*store.Task) {
	if l.allEnforcePolicy() {
		clear(l.underPolicy)
		return
	}
	demand := netpolicy.NewDemand(v)
	for _, t := range tasks {
		delete(l.underPolicy, versionOf(t))
	}
	for _, t := range tasks {
		if demand.Needs(t) {
			l.underPolicy[versionOf(t)] = true
		}
	}
}

func (l *Loop) allEnforcePolicy() bool {
	for _, n := range l.nodes {
		if !n.Supports(capability.NetworkPolicy) {
			return false
		}
	}
	return true
}

// retryUnderPolicy retries waiting tasks after a change that may have lifted a policy.
func (l *Loop) retryUnderPolicy() {
	l.retryUnschedulable = l.retryUnschedulable || len(l.underPolicy) > 0
}
