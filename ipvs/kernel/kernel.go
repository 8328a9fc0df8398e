// Package kernel is the former name of package lvs.
//
// Deprecated: Use [github.com/meshd/meshd/ipvs/lvs].
package kernel

import "github.com/meshd/meshd/ipvs/lvs"

type (
	// Config is lvs.Config.
	Config = lvs.Config
	// Balancer is lvs.Balancer.
	Balancer = lvs.Balancer
)

// ErrUnsupported is lvs.ErrUnsupported.
var ErrUnsupported = lvs.ErrUnsupported

// Supported calls lvs.Supported.
func Supported() error { return lvs.Supported() }

// New calls lvs.New.
func New(c Config) (*Balancer, error) { return lvs.New(c) }
