package agent

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// awaitPolicy returns when a task may send its first packet: this node enforces its current rules, and the nodes of its peers and
// its gateway to the outside know it. They have had the time for that if the task has rested for a while.
func (a *Agent) awaitPolicy(ctx context.Context, t protocol.Assignment, rested time.Time) error {
	if err := a.awaitDataplane(ctx, t); err != nil {
		return err
	}
	filtered := slices.ContainsFunc(t.Task.NetworksAttachments, func(on swarm.NetworkAttachment) bool { return a.hasPolicies(on.Network.ID) })
	if !filtered && t.Service.Labels[label.Egress] == "" || !rested.IsZero() && time.Since(rested) > a.cfg.DrainTimeout {
		return nil
	}
	a.awaitPeers(ctx, t.Task.ID)
	if err := ctx.Err(); err != nil {
		return err
	}
	return a.awaitDataplane(ctx, t) // the rules may have changed meanwhile
}

// awaitPeers waits until other nodes no longer take a task for the former owner of its addresses, whom they may refuse. It is safe to
// give up, because this node checks the rules of both ends.
func (a *Agent) awaitPeers(ctx context.Context, taskID string) {
	a.awaitNodes(ctx, protocol.DrainedRequest{TaskID: taskID, Starting: true}, "starting a task whose connections some nodes may still refuse")
}

// hasPolicies reports whether a workload on an overlay network has a policy.
func (a *Agent) hasPolicies(networkID string) bool {
	n, _, _ := a.cluster.network(networkID)
	return !n.Ingress && n.HasPolicy()
}

// policyError returns Ack.PolicyError.
func (a *Agent) policyError() string {
	if a.cfg.PolicyError == nil {
		return ""
	}
	if err := a.cfg.PolicyError(); err != nil {
		return protocol.Truncate(err.Error(), protocol.MaxPolicyError)
	}
	return ""
}
