// Package floating implements floating IPs. One node, the holder, answers for such an address, and another node takes over when the holder
// fails. See docs/floating-ips.md for the manual.
//
// The leader chooses the candidate nodes of each address (leader.go). The candidates elect the holder among themselves, so a failover needs
// no manager. On each node, a [Controller] connects that election to the kernel, the data plane and the hooks. A hook is a program of the
// administrator that, for example, assigns the address at a cloud provider (hook.go). Nodes report the result to the managers (protocol.go,
// reports.go), which handle the requests of users (handlers.go).
//
// Package floatingapi declares the endpoints. Package handover keeps connections open during a planned move. The commands ("meshctl
// address") are in cmd/meshctl/floating.
//
// The core keeps the stored types store.Address and store.AddressReport, the election (overlay/floating/elect) and the announcement on the
// network (overlay/floating/announce). overlay/floating/DESIGN.md explains the election. meshd/plan and meshd/dataplane make a node accept
// clients at the addresses, which they get in protocol.Settings. The load balancers export and import connections as an ipvs.Mover, and
// orchestrator/journal has the events. The dispatcher sends the addresses to the nodes, and meshd/api/spec refuses a network whose subnet
// contains one. The label mesh.egress, devices, volumes and the dashboard use the addresses.
package floating

import (
	"context"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

// Feature returns the feature. m is nil in a daemon without a data plane.
func Feature(m *Machine) feature.Feature {
	f := feature.Feature{Routes: routes, Checks: checks, Metrics: newMetrics(), Manager: extendManager, Evacuate: Vacate}
	if m != nil {
		f.Node, f.Calls, f.Clean = m.openNode, m.registerCalls, m.Clean
	}
	return f
}

func extendManager(m *feature.Manager) {
	m.Server.Handle(PathAddresses, reportHandler(m.Store, m.Raft, m.Raft.Barrier), certs.RoleManager, certs.RoleWorker)
	m.Lead("addresses", func(ctx context.Context, term store.Proposer) error {
		return newCandidateLoop(m.Store, term, m.Log).Run(ctx)
	})
}
