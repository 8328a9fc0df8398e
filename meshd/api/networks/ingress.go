package networks

import (
	"net/http"
	"net/netip"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/leader/allocator/ipam"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
)

// checkIngressUnused returns an error if the ingress network cannot be removed.
func checkIngressUnused(v *store.View, n *store.Network) error {
	for _, s := range v.Services() {
		if e := s.Spec.EndpointSpec; e != nil && len(protocol.HostPorts(e)) < len(e.Ports) {
			return fault.Invalid("ingress network cannot be removed because service %s depends on it", s.ID)
		}
	}
	if err := checkUnused(v, n, nil); err != nil {
		return fault.Invalid("%v: every task and every container on networks of the swarm needs it for its default route; scale services to 0 and remove containers first", err)
	}
	return nil
}

// completeIngress adds subnets to a new ingress network if the request has none. As with the first ingress network, these
// are an IPv4 subnet that is large enough for all tasks of the swarm, and an IPv6 subnet.
func (h *Handlers) completeIngress(c *store.Cluster, n *store.Network) error {
	options := n.Spec.IPAMOptions
	v4, v6 := false, false
	for _, c := range options.Configs {
		v4, v6 = v4 || c.Subnet.Addr().Is4(), v6 || c.Subnet.Addr().Is6()
	}
	if !v4 && h.Host != nil {
		var pools []netip.Prefix
		if c != nil {
			pools = c.DefaultAddrPool
		}
		p, err := h.Host.MeshSubnet(pools)
		if err != nil {
			return err
		}
		options.Configs = append(options.Configs, swarm.IPAMConfig{Subnet: p})
	}
	if !v6 && c != nil && overlay.HasIPv6() {
		options.Configs = append(options.Configs, swarm.IPAMConfig{Subnet: ipam.UniqueLocalMesh(c.ID)})
		n.Spec.IPv6Enabled = true
	}
	return nil
}

// checkIngress returns an error if there is already an ingress network.
func checkIngress(v *store.View) error {
	if n := v.Ingress(); n != nil {
		return fault.New(http.StatusConflict, "ingress network (%s) is already present", n.Spec.Name)
	}
	return nil
}
