package view

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// KnownNetwork adds what the engine of a worker does not know to an overlay network.
func KnownNetwork(v agent.View, n network.Network) network.Network {
	for _, known := range v.Networks {
		if known.ID == n.ID && known.Local == nil {
			n.Attachable, n.Labels, n.Options = known.Attachable, wire.OrEmpty(known.Labels), merged(n.Options, known.Options)
		}
	}
	return n
}

func merged(a, b map[string]string) map[string]string {
	out := wire.OrEmpty(maps.Clone(a))
	maps.Copy(out, b)
	return out
}

// KnownServices is ServicesOn for a worker, which has no store but knows the networks of its containers.
func KnownServices(v agent.View, n protocol.Network) map[string]network.ServiceInfo {
	ports := map[string][]swarm.PortConfig{} // by service ID
	for _, other := range v.Networks {
		for _, s := range other.Services {
			if other.Ingress {
				ports[s.ID] = s.Ports
			}
		}
	}
	hosts, tasks := dataAddrs(v), map[string][]network.Task{} // by service ID
	for _, e := range n.Endpoints {
		if e.State != protocol.EndpointStarting && len(e.Addrs) > 0 && (!n.Ingress || len(ports[e.ServiceID]) > 0) {
			task := network.Task{Name: e.Name, EndpointID: e.TaskID, EndpointIP: e.Addrs[0], Info: map[string]string{"Host IP": hosts[e.NodeID].String()}}
			tasks[e.ServiceID] = append(tasks[e.ServiceID], task)
		}
	}
	out := map[string]network.ServiceInfo{}
	for _, s := range append([]protocol.Service{{}}, n.Services...) { // the first has the containers without a service
		info := network.ServiceInfo{Ports: portTexts(ports[s.ID]), Tasks: tasks[s.ID]}
		if len(s.VIPs) > 0 {
			info.VIP = s.VIPs[0]
		}
		if len(info.Tasks) > 0 {
			out[s.Name] = info
		}
	}
	return out
}

// KnownPeers is PeersOn for a worker.
func KnownPeers(v agent.View, n protocol.Network) (out []network.PeerInfo) {
	hosts := dataAddrs(v)
	for _, e := range n.Endpoints {
		if addr, known := hosts[e.NodeID]; known {
			out = append(out, network.PeerInfo{Name: e.NodeID, IP: addr})
			delete(hosts, e.NodeID)
		}
	}
	slices.SortFunc(out, func(a, b network.PeerInfo) int { return a.IP.Compare(b.IP) })
	return out
}

// dataAddrs returns the addresses of the nodes by their IDs.
func dataAddrs(v agent.View) map[string]netip.Addr {
	out := map[string]netip.Addr{}
	for _, n := range v.Nodes {
		out[n.ID] = n.DataAddr
	}
	return out
}
