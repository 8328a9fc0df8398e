package scheduler

import (
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

const noMulticast = protocol.OptionMulticast + " not supported by the meshd version on "

func hasMulticast(n *store.Network) bool {
	return n.Spec.DriverConfiguration != nil && protocol.HasMulticast(n.Spec.DriverConfiguration.Options)
}

func supportsMulticast(n *node, req *requirements) bool {
	return !req.multicast || placement.Routes(n.Description)
}
