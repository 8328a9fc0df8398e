package view

import (
	"cmp"
	"net/netip"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/store"
)

// Swarm returns the cluster in Docker's format, with the join tokens but without the CA's key.
func Swarm(c *store.Cluster) swarm.Swarm {
	out := c.Swarm
	out.ID = cmp.Or(out.Spec.Labels[label.FormerID], out.ID) // Portainer files its stacks under it
	out.Spec.Labels = wire.OrEmpty(out.Spec.Labels)
	out.Spec.Dispatcher.HeartbeatPeriod = c.Heartbeat()
	if len(out.DefaultAddrPool) == 0 { // see ipam.DefaultPools
		out.DefaultAddrPool, out.SubnetSize = []netip.Prefix{ipam.DefaultRange()}, ipam.DefaultSize
	}
	out.Spec.CAConfig.SigningCACert, out.Spec.CAConfig.SigningCAKey = "", ""
	return out
}
