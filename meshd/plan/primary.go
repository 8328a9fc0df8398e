package plan

import (
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// Primary is an address of the task that gets all connections of its service.
type Primary struct {
	VNI uint32
	// VIP is the virtual IP that leads to Addr, if there is one.
	Addr, VIP netip.Addr
}

// primaries has the ID of the primary, or "", by the IDs of the services that lead only to that.
type primaries map[string]string

func primaryTasks(n protocol.Network) primaries {
	out := primaries{}
	for _, s := range n.Services {
		if s.OnlyPrimary {
			out[s.ID] = s.Primary
		}
	}
	return out
}

func (p primaries) excludes(e protocol.Endpoint) bool {
	task, only := p[e.ServiceID]
	return only && task != e.TaskID
}

func primariesOn(n protocol.Network) (out []Primary) {
	for _, s := range n.Services {
		if !s.OnlyPrimary {
			continue
		}
		i := slices.IndexFunc(n.Endpoints, func(e protocol.Endpoint) bool { return e.TaskID == s.Primary })
		if i < 0 {
			continue
		}
		for _, a := range n.Endpoints[i].Addrs {
			p := Primary{VNI: n.VNI, Addr: a}
			for _, vip := range s.VIPs {
				if vip.Is4() == a.Is4() {
					p.VIP = vip
				}
			}
			out = append(out, p)
		}
	}
	return out
}
