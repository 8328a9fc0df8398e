package api

import (
	"github.com/meshd/meshd/meshd/api/member"
)

// Types of the packages below that the daemon and other programs use.
type (
	// Node is this machine's membership of a swarm.
	Node = member.Node
	// Status describes a node and its membership of a swarm.
	Status = member.Status
	// Control is the control plane as seen from one manager.
	Control = member.Control
	// RestoreRequest contains the options for restoring a swarm from a backup.
	RestoreRequest = member.RestoreRequest
	// Restored describes the restored swarm.
	Restored = member.Restored
)

// ErrRestoreInSwarm refuses to restore a backup on a node that is in a swarm.
var ErrRestoreInSwarm = member.ErrRestoreInSwarm
