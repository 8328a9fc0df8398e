// Package networks handles requests for networks of the swarm and of the node's engine.
package networks

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/overlay"
)

// Host knows which addresses this machine uses.
type Host interface {
	// Routes returns the address ranges in use on this host. Overlay networks must not overlap them.
	Routes() ([]overlay.HostRoute, error)
	// MeshSubnet returns a subnet for a new ingress network. It is in one of the pools for networks if they have enough space.
	MeshSubnet(pools []netip.Prefix) (netip.Prefix, error)
}

// Handlers handles requests for networks.
type Handlers struct{ Config }

// Config configures Handlers. See api.Config for the fields without a comment.
type Config struct {
	Node   member.Node
	Engine *engine.Engine
	Host   Host
	View   func() agent.View
	// Published reports whether a container is a task whose service publishes ports in mode ingress.
	Published func(ctx context.Context, container string) bool
	// Ports are the ports of meshd itself.
	Ports spec.NodePorts
	Log   *slog.Logger
}

// New returns the handlers.
func New(c Config) *Handlers { return &Handlers{c} }
