// Package report declares the core's endpoints below /mesh/, and the types of their requests and responses. Each feature declares its
// endpoints in a package of its own, such as volumesapi.
//
// The declarations are separate from the handlers because those need Linux, and meshctl also runs on macOS and Windows.
package report

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader/scheduler"
)

// Failed begins the error that clients get from a daemon that has failed.
const Failed = "meshd has failed: "

// Explanation describes the state of a task. Nodes tells for each node whether it could run the task, or why not. The reasons are from
// orchestrator/leader/scheduler/explain.go; package meshd/problems/checks finds what is wrong with a whole service.
type Explanation struct {
	ID           string
	Name         string
	NodeID       string `json:",omitempty"`
	DesiredState swarm.TaskState
	Status       swarm.TaskStatus
	Nodes        []scheduler.Verdict
	// Refused has the connections that network policy has refused to the service while the task ran.
	Refused Denials `json:",omitzero"`
	// Findings say where a running task does not listen, although visitors arrive there.
	Findings []Finding `json:",omitempty"`
}

// Restored describes the restored swarm.
type Restored struct {
	NodeID    string
	ClusterID string
	// Addr is the address of this manager for other nodes.
	Addr string
	// Locked reports whether managers need the unlock key when they start.
	Locked bool
	// Channels has the names of the channels to which this swarm now sends messages and heartbeats.
	Channels []string `json:",omitempty"`
	// Users has the names of the credentials and trusts that are valid again, even if they were removed after the backup.
	Users []string `json:",omitempty"`
	// Devices has the names of the backup's devices, for the same reason.
	Devices []string `json:",omitempty"`
}
