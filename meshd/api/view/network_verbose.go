package view

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// ServicesOn returns the services on a network with their running tasks, as "network inspect --verbose"
// shows them. As in Docker, containers without a service are listed under the name "".
func ServicesOn(v *store.View, n *store.Network) map[string]network.ServiceInfo {
	out := map[string]network.ServiceInfo{}
	for _, t := range v.TasksOnNetwork(n.ID) {
		if t.Status.State != swarm.TaskStateRunning || t.Hook() || n.Spec.Ingress && !hasIngressPorts(v, t) {
			continue
		}
		name, service := "", v.Service(t.ServiceID)
		if service != nil {
			name = service.Spec.Name
		}
		info, known := out[name]
		if !known { // only once for each service, because it may have thousands of ports
			info = serviceInfo(service, n)
		}
		task := network.Task{Name: tasklife.Name(v, t), EndpointID: t.ID, Info: map[string]string{"Host IP": hostOf(v, t)}}
		for _, a := range t.NetworksAttachments {
			if a.Network.ID == n.ID && len(a.Addresses) > 0 {
				task.EndpointIP = a.Addresses[0].Addr()
			}
		}
		info.Tasks = append(info.Tasks, task)
		out[name] = info
	}
	return out
}

func serviceInfo(s *store.Service, n *store.Network) network.ServiceInfo {
	info := network.ServiceInfo{Ports: []string{}}
	if s == nil {
		return info
	}
	for _, vip := range s.Endpoint.VirtualIPs {
		if vip.NetworkID == n.ID && !info.VIP.IsValid() {
			info.VIP = vip.Addr.Addr()
		}
	}
	info.Ports = portTexts(s.Endpoint.Ports)
	return info
}

func portTexts(ports []swarm.PortConfig) []string {
	out := []string{}
	for _, p := range ports {
		out = append(out, fmt.Sprintf("Target: %d, Publish: %d", p.TargetPort, p.PublishedPort))
	}
	return out
}

func hostOf(v *store.View, t *store.Task) string {
	if n := v.Node(t.NodeID); n != nil {
		return n.DataAddr.String()
	}
	return ""
}

// PeersOn returns the nodes with tasks on a network, ordered by their addresses.
func PeersOn(v *store.View, n *store.Network) []network.PeerInfo {
	var out []network.PeerInfo
	seen := map[string]bool{}
	for _, t := range v.TasksOnNetwork(n.ID) {
		node := v.Node(t.NodeID)
		if node == nil || seen[node.ID] || tasklife.Ended(t) {
			continue
		}
		seen[node.ID] = true
		out = append(out, network.PeerInfo{Name: node.ID, IP: node.DataAddr})
	}
	slices.SortFunc(out, func(a, b network.PeerInfo) int { return a.IP.Compare(b.IP) })
	return out
}
