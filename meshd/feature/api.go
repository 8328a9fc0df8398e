package feature

import (
	"log/slog"

	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/throttle"
)

// API is what the core's API shares with the handlers of features.
type API struct {
	Node   member.Node
	Engine *engine.Engine
	// Ports are the ports of the nodes, which nothing else may use.
	Ports spec.NodePorts
	// Pins chooses the image for a tag.
	Pins *pinning.Pinner
	// Queue limits the concurrent requests that call all nodes.
	Queue throttle.Queue
	// Audit is nil if there is no audit log.
	Audit *audit.Log
	// Version is the version of meshd.
	Version string
	Log     *slog.Logger
}
