// Package system handles requests for the node as a whole: ping, version, info and events.
package system

import (
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
)

// Host describes this machine.
type Host interface {
	// HasDockerSocket reports whether /var/run/docker.sock leads to meshd.
	HasDockerSocket() bool
}

// Handlers combines the information of the engine with that of meshd.
type Handlers struct{ Config }

// Config configures Handlers.
type Config struct {
	Node   member.Node
	Engine *engine.Engine
	// Version is meshd's own version.
	Version string
	// Host may be nil.
	Host Host
}

// New returns the handlers.
func New(c Config) *Handlers { return &Handlers{c} }
