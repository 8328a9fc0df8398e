// Package cluster handles requests for services, tasks, nodes, secrets, configs, and the swarm itself.
//
// This package is internal to meshd. Other modules should not import it.
package cluster

import (
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/logs"
)

// Handlers handles requests for objects of the swarm.
type Handlers struct {
	Config
	readers logs.Readers
}

// Config configures Handlers.
type Config struct {
	Node   member.Node
	Engine *engine.Engine
	Images *pinning.Pinner
	// Ports are the ports of meshd itself, which services cannot publish.
	Ports spec.NodePorts
}

// New returns the handlers.
func New(c Config) *Handlers { return &Handlers{Config: c} }
