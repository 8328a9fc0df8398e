package swarmimport

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/ipvs/lvs"
)

// openMesh makes the routing mesh of the old swarm work on kernels without IPVS, where engines do not set it up. Packets to a published port
// take their usual path. A rule of the node forwards them to the namespace ingress_sbox. There, a rule replaces IPVS and always forwards them
// to the same task.
func (b *bed) openMesh() {
	b.t.Helper()
	if lvs.Supported() == nil {
		return
	}
	services, err := b.old.ServiceList(b.t.Context(), client.ServiceListOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	const sandbox = "nsenter --net=/run/docker/netns/ingress_sbox "
	// The first container on docker_gwbridge is ingress_sbox.
	rules := []string{
		"iptables -I FORWARD -o docker_gwbridge -j ACCEPT", sandbox + "sysctl -qw net.ipv4.ip_forward=1", sandbox + "iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE",
	}
	for _, s := range services.Items {
		address := b.ingressAddress(s.ID)
		for _, p := range s.Endpoint.Ports {
			if p.PublishMode == swarm.PortConfigPublishModeIngress && address != "" {
				port := fmt.Sprintf("iptables -t nat -A PREROUTING -m addrtype --dst-type LOCAL -p %s --dport %d -j DNAT --to-destination ", p.Protocol, p.PublishedPort)
				rules = append(rules, port+fmt.Sprintf("172.18.0.2:%d", p.PublishedPort), sandbox+port+fmt.Sprintf("%s:%d", address, p.TargetPort))
			}
		}
	}
	for node := range maps.Keys(b.addresses()) {
		for _, rule := range rules {
			if _, err := b.run(b.on(node, strings.Fields(rule)...)...); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}

// ingressAddress returns the address of a running task of the old swarm in the routing mesh, or "" if there is none.
func (b *bed) ingressAddress(service string) string {
	b.t.Helper()
	tasks, err := b.old.TaskList(b.t.Context(), client.TaskListOptions{Filters: make(client.Filters).Add("service", service).Add("desired-state", "running")})
	if err != nil {
		b.t.Fatal(err)
	}
	for _, t := range tasks.Items {
		i := slices.IndexFunc(t.NetworksAttachments, func(a swarm.NetworkAttachment) bool { return a.Network.Spec.Ingress })
		if i >= 0 && t.Status.State == swarm.TaskStateRunning {
			return t.NetworksAttachments[i].Addresses[0].Addr().String()
		}
	}
	return ""
}
