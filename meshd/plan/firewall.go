package plan

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// This file decides which published ports pass a firewall that denies by default.

// OldPorts returns the published ports of this node that pass because they are older than level 5.
func OldPorts(networks []protocol.Network, tasks []protocol.Assignment, s protocol.Settings) (out []policy.Ports) {
	i := slices.IndexFunc(networks, func(n protocol.Network) bool { return n.Ingress })
	if i < 0 || !s.ClosedByDefault || s.OldPorts == label.ClosePorts {
		return nil
	}
	old := map[string][]policy.Ports{}
	for _, service := range networks[i].Services {
		if len(service.OldPorts) > 0 {
			old[service.ID] = service.OldPorts
			out = append(out, publish.Among(service.OldPorts, service.Ports)...)
		}
	}
	for _, t := range tasks {
		switch ports := protocol.HostPorts(t.Endpoint); {
		case t.OldPorts:
			out = append(out, publish.Ranges(ports)...)
		case old[t.Task.ServiceID] != nil:
			out = append(out, publish.Among(old[t.Task.ServiceID], ports)...)
		}
	}
	return policy.JoinPorts(out)
}

// exemptPorts returns the old ports, and Input.TrialPort.
func exemptPorts(in Input) []policy.Ports {
	out := OldPorts(in.Networks, in.Tasks, in.Settings)
	if in.TrialPort != 0 {
		out = append(out, policy.Port(policy.TCP, in.TrialPort))
	}
	return out
}

// withoutBlocked removes the published ports that one of Input.Gates does not admit.
func withoutBlocked(services []ipvs.Service, gates []overlay.Gate, exempt []policy.Ports) []ipvs.Service {
	return slices.DeleteFunc(services, func(s ipvs.Service) bool {
		protocol := policy.Protocol(s.Protocol)
		blocks := func(g overlay.Gate) bool { return g.Sees(s.VIP.Is6()) && !policy.HasPort(g.Admitted, protocol, s.Port) }
		return s.Published() && !s.VIP.IsLoopback() && slices.ContainsFunc(gates, blocks) && !policy.HasPort(exempt, protocol, s.Port)
	})
}

// Firewall is what a node knows about its host's firewall.
type Firewall struct {
	Gates []overlay.Gate
	// Old are the OldPorts of the node.
	Old []policy.Ports
}

// Blocked returns the ports for which a gate has no rule, whether they are old or not.
func (f Firewall) Blocked(ports []policy.Ports) (out []policy.Ports) {
	for _, g := range f.Gates {
		out = append(out, g.Blocked(ports)...)
	}
	return policy.JoinPorts(out)
}

// Closed returns the ports that the firewall keeps closed, and the shell command that opens them.
func (f Firewall) Closed(ports []policy.Ports) (closed []policy.Ports, command string) {
	ports = overlay.Gate{Admitted: f.Old}.Blocked(ports)
	var commands []string
	for _, g := range f.Gates {
		if c := g.Command(g.Blocked(ports)); c != "" && !slices.Contains(commands, c) { // ufw has a gate for each IP version
			commands = append(commands, c)
		}
	}
	return f.Blocked(ports), strings.Join(commands, " && ")
}

// PortList returns ranges as Docker writes them, with commas between them.
func PortList(ports []policy.Ports) string {
	var texts []string
	for _, p := range ports {
		texts = append(texts, p.Published())
	}
	return strings.Join(texts, ", ")
}

// OutsidePorts returns the ranges of those ports of a service that are not only on loopback.
func OutsidePorts(labels map[string]string, ports []swarm.PortConfig) []policy.Ports {
	return publish.Ranges(slices.DeleteFunc(slices.Clone(ports), func(p swarm.PortConfig) bool {
		list, _ := publish.List(labels, p.PublishedPort)
		return publish.OnLoopback(list)
	}))
}
