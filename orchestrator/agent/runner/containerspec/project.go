package containerspec

import (
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
)

// forProject gives the replica of a Compose project the labels and ports by which proxies and monitors know it.
func (p *Plan) forProject(t agent.Task) {
	c := p.Create.Config
	if c.Labels[label.Compose] == "" || c.Labels[label.OneOff]+c.Labels[label.PreStart] != "" {
		return
	}
	c.Labels[label.ComposeProject], c.Labels[label.ComposeService] = t.Service.Labels[store.StackLabel], c.Labels[label.Compose]
	c.Labels[label.ComposeNumber] = strconv.Itoa(max(t.Task.Slot, 1))
	var exposed swarm.EndpointSpec
	for item := range strings.SplitSeq(c.Labels[label.Expose], ",") {
		if ports, err := network.ParsePortRange(item); err == nil && len(exposed.Ports) < 1<<16 {
			for port := range ports.All() {
				exposed.Ports = append(exposed.Ports, swarm.PortConfig{TargetPort: uint32(port.Num()), Protocol: port.Proto()})
			}
		}
	}
	p.expose(&exposed)
	if t.HasGateway {
		for port, bindings := range p.Create.HostConfig.PortBindings {
			p.Create.HostConfig.PortBindings[port] = withAddresses(bindings, t.Service.Labels)
		}
	}
}

// separateDirectories moves the volumes for directories in place from the container's mounts to Directories.
func (p *Plan) separateDirectories() {
	h := p.Create.HostConfig
	h.Mounts = slices.DeleteFunc(slices.Clone(h.Mounts), func(m mount.Mount) bool {
		is := m.Type == mount.TypeVolume && strings.HasPrefix(m.Target, label.InPlaceTarget)
		if is {
			p.Directories = append(p.Directories, m)
		}
		return is
	})
}

// withAddresses applies label.Publish to ports that the engine publishes.
func withAddresses(bindings []network.PortBinding, labels map[string]string) (out []network.PortBinding) {
	for _, b := range bindings {
		port, _ := label.ParsePort(b.HostPort)
		list, _ := publish.List(labels, port)
		addrs := publish.Addresses(list)
		if len(addrs) == 0 {
			out = append(out, b)
		}
		for _, b.HostIP = range addrs {
			out = append(out, b)
		}
	}
	return out
}
