package services

import (
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Exclusive returns the reason why the old and the new task of a slot must not run at the
// same time, or "" if they may. Updates of such a service always stop the old task first.
// Otherwise the new one would wait forever for a port of its node, or two tasks would write
// to one volume.
func Exclusive(s *swarm.ServiceSpec) string {
	if fence.Requested(s.Labels) {
		return "it has the label " + label.Fence
	}
	for _, m := range volumes.Exclusive(s) {
		if volumes.LocalDriver(m) { // of all other mounts, only the node knows whether two tasks have the same
			return "it has the local volume " + m.Source
		}
	}
	single := s.Mode.Replicated != nil && Tasks(s.Mode, 0) == 1
	if (single || s.Mode.Global != nil) && s.EndpointSpec != nil {
		for _, p := range s.EndpointSpec.Ports {
			if p.PublishMode == swarm.PortConfigPublishModeHost && (p.PublishedPort != 0 || slices.ContainsFunc(s.TaskTemplate.Networks, isHost)) {
				return "it publishes a port in mode host"
			}
		}
	}
	return ""
}

func isHost(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost }
