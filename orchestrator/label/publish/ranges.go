package publish

import (
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/overlay/policy"
)

// Protocol returns the protocol of a port.
func Protocol(p swarm.PortConfig) policy.Protocol {
	if p.Protocol == network.UDP {
		return policy.UDP
	}
	return policy.TCP
}

// Ranges returns the ports that nodes open, as sorted ranges. A port in host mode without a number has the number zero.
func Ranges(ports []swarm.PortConfig) []policy.Ports {
	var out []policy.Ports
	for _, p := range ports {
		if p.PublishedPort != 0 || p.PublishMode == swarm.PortConfigPublishModeHost {
			out = append(out, policy.Port(Protocol(p), uint16(p.PublishedPort)))
		}
	}
	return policy.JoinPorts(out)
}

// Among returns the Ranges of those ports that are in other such ranges. There, the number zero has all ports in host mode.
func Among(ranges []policy.Ports, ports []swarm.PortConfig) []policy.Ports {
	return Ranges(slices.DeleteFunc(slices.Clone(ports), func(p swarm.PortConfig) bool {
		onHost := p.PublishMode == swarm.PortConfigPublishModeHost
		return !policy.HasPort(ranges, Protocol(p), uint16(p.PublishedPort)) && (!onHost || !policy.HasPort(ranges, Protocol(p), 0))
	}))
}
