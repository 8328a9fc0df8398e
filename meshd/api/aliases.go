package api

import (
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/mesh"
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
	// Observer inspects this node's data plane.
	Observer = mesh.Observer
	// Examiner examines this machine and its connections to other nodes.
	Examiner = mesh.Examiner
	// Explanation describes the state of a task, and why nodes cannot run it.
	Explanation = mesh.Explanation
	// Volume is a named volume on one node.
	Volume = mesh.Volume
	// VolumeAdoption says where the data of a service is that is about to be created.
	VolumeAdoption = mesh.VolumeAdoption
)

// Path prefixes of requests that managers send through a node's tunnel.
const (
	EnginePath = mesh.EnginePath // to its engine, see Server.TaskEngine
	NetPath    = mesh.NetPath    // to its data plane
)

// ErrRestoreInSwarm refuses to restore a backup on a node that is in a swarm.
var ErrRestoreInSwarm = member.ErrRestoreInSwarm
