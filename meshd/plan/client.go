package plan

import (
	"github.com/meshd/meshd/ipvs"
)

// clients returns the addresses of this node's tasks as clients of virtual IPs. Tasks without a network of
// the cluster (host, none, bridge) cannot reach any.
func clients(in Input) []ipvs.Client {
	vni := make(map[string]uint32, len(in.Networks))
	for _, n := range in.Networks {
		vni[n.ID] = n.VNI
	}
	var out []ipvs.Client
	for _, t := range in.Tasks {
		spec := t.Task.Spec.ContainerSpec
		c := ipvs.Client{ByPacket: spec != nil && managesNetwork(spec)}
		for _, at := range t.Task.NetworksAttachments {
			id, ok := vni[at.Network.ID]
			if !ok {
				continue
			}
			for _, p := range at.Addresses {
				c.Addrs = append(c.Addrs, ipvs.ClientAddr{VNI: id, Addr: p.Addr()})
			}
		}
		if len(c.Addrs) > 0 {
			out = append(out, c)
		}
	}
	return out
}
