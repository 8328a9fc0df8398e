// Package policy lets users inspect and manage network policy, which says who may connect to whom. See docs/policy.md for the manual.
//
// It lists the policies (list.go) and the refused connections (denials.go). It changes the defaults of stacks and networks, and the
// restricted address ranges (change.go). It also reports the nodes that have not yet applied a policy or a revocation, which is any change
// that takes access away (revocations.go, checks.go).
//
// Package policyapi declares the endpoints. Package audit collects the connections that nodes have recorded, and suggests rules. The
// commands ("meshctl policy") are in cmd/meshctl/policy.
//
// The core computes and enforces the policy:
//
//   - orchestrator/label/netpolicy derives the rules from labels such as mesh.allow.from, and from the defaults.
//   - meshd/plan computes the policy of each node, and meshd/plan/revocation finds the revocations.
//   - overlay/policy defines the rules. overlay/policy/ebpf enforces them, or overlay/nft/policyfilter on nodes without eBPF.
//   - meshd/observe/connections records the refused and audited connections on each node.
package policy

import (
	"context"
	"net/http"
	"sync"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/policy/audit"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Machine is what the feature needs of a node's data plane.
type Machine struct {
	// Record has the connections that policy has refused or audited on this node.
	Record *connections.Recorder
	// Flush adds those that are still in the kernel.
	Flush func()
}

// Feature returns the feature. m is zero in a daemon without a data plane.
func Feature(m Machine) feature.Feature {
	f := feature.Feature{
		Routes: m.routes,
		Checks: allChecks,
		Explain: func(ctx context.Context, c member.Control, t *store.Task, out *report.Explanation) {
			out.Refused = audit.RefusedTo(ctx, c, t)
		},
	}
	if m.Record != nil {
		f.Node = m.openNode
		f.Calls = func(calls *http.ServeMux) { audit.Register(calls, m.Record, m.Flush) }
	}
	return f
}

// handlers has what the reports about recorded connections need.
type handlers struct {
	feature.API
	Machine
}

func (m Machine) routes(api feature.API) []wire.Route {
	n, h := api.Node, handlers{api, m}
	return []wire.Route{
		member.Handle(n, policyapi.List, listPolicy),
		member.Handle(n, policyapi.SetStackDefault, stackDefault),
		member.Handle(n, policyapi.SetNetworkDefault, networkDefault),
		member.Handle(n, policyapi.Restrict, restrict),
		member.HandleRaw(n, policyapi.Suggest.Spec, h.suggest),
		member.HandleRaw(n, policyapi.Denials.Spec, h.denials),
		member.HandleList(n, policyapi.Revocations, listRevocations),
	}
}

// openNode lets a manager copy the records of other nodes.
func (m Machine) openNode(n feature.Node) feature.NodePart {
	if n.Manager == nil {
		return feature.NodePart{}
	}
	return feature.NodePart{Start: func(ctx context.Context) (stop func()) {
		var copying sync.WaitGroup
		copying.Go(func() { audit.Copy(ctx, m.Record, n.Manager) })
		return copying.Wait
	}}
}
