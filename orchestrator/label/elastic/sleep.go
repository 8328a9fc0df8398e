package elastic

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxSleepers limits the replicas of a service that sleeps, because one transaction replaces all of its tasks.
const maxSleepers = 250

// Sleeps returns when a service sleeps, or the zero value if it never does. Earlier releases have stored the labels unchecked.
func Sleeps(s *store.Service) Idle {
	spec := s.Active()
	idle, _ := IdleOf(spec.Labels)
	if idle.After == 0 || sleepless(spec) != "" || !hasReplicas(spec, 1) || !hasReplicas(&s.Spec, 1) {
		return Idle{}
	}
	return idle
}

func hasReplicas(s *swarm.ServiceSpec, atLeast uint64) bool {
	r := s.Mode.Replicated
	return r != nil && r.Replicas != nil && *r.Replicas >= atLeast
}

// sleepless is the part of Sleepless that depends only on the spec.
func sleepless(s *swarm.ServiceSpec) string {
	var e swarm.EndpointSpec
	if s.EndpointSpec != nil {
		e = *s.EndpointSpec
	}
	switch {
	case s.Mode.ReplicatedJob != nil, s.Mode.GlobalJob != nil, order.Once(s):
		return "a job or a service that runs once ends by itself"
	case s.Mode.Global != nil:
		return "a global service runs on every node; make it replicated"
	case hasReplicas(s, maxSleepers+1):
		return fmt.Sprintf("it has more than %d replicas", maxSleepers)
	case e.Mode == swarm.ResolutionModeDNSRR:
		return "with the endpoint mode dnsrr, clients connect straight to its tasks; use the mode vip"
	case slices.ContainsFunc(e.Ports, func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost }):
		return "a port in mode host cannot wake it; publish the port in mode ingress"
	case s.Labels[label.Ranges] != "":
		return "the packets that it routes cannot wake it"
	case len(s.TaskTemplate.Networks) == 0 && !label.AsksHTTP(s.Labels) && !slices.ContainsFunc(e.Ports, wakes):
		return "nothing could wake it; give it a network, a published TCP port or a host name"
	}
	return ""
}

// wakes reports whether the clients of a port wake its service.
func wakes(p swarm.PortConfig) bool { return p.Protocol == "" || p.Protocol == network.TCP }

// CannotWake returns a node on which connections would not wait for a sleeping service, or nil. Nodes that are not up have no clients.
func CannotWake(v *store.View) *store.Node {
	for _, n := range v.Nodes() {
		if n.Status.State == swarm.NodeStateReady && !n.Supports(capability.EBPF) {
			return n
		}
	}
	return nil
}
