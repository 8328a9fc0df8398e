package volumesapi

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// Volume is a named volume on one node.
type Volume struct {
	Name, NodeID, Hostname string
	// NodeState is the state of the node, or "removed".
	NodeState swarm.NodeState
	// Services are the names of the services whose data is in this copy, and Removed those of them that do not exist now.
	Services, Removed []string
	// Remote is set if the data is not on the node's own disk, and Released if tasks may start without it.
	Remote, Released bool
	// Others are the other nodes with a separate volume of this name. In the response to a release, those whose copy was released before
	// are in Stale instead.
	Others, Stale []string
	// Invalid is set if no task may start on this copy. Operation is the action of the operation that works on it, if there is one.
	Invalid   bool   `json:",omitempty"`
	Operation string `json:",omitempty"`
	// Missing is set if the node no longer has the data, and Replaced if a release gives the tasks another volume of this name there.
	Missing  bool `json:",omitempty"`
	Replaced bool `json:",omitempty"`
	// KeptBy is the action that has set this former data aside, as long as its operation is listed.
	KeptBy string `json:",omitempty"`
	// Expires is when this old copy of a moved volume is removed.
	Expires time.Time `json:",omitzero"`
	// Size is in bytes, or nil if it is not known.
	Size *uint64 `json:",omitempty"`
	// BackedUp is the time of the newest backup. BackupProblem is a kind of the metric meshd_volume_problems.
	BackedUp      time.Time `json:",omitzero"`
	BackupProblem string    `json:",omitempty"`
	// Outdated is set with Missing if the node has older data than the cluster knew.
	Outdated bool `json:",omitempty"`
}

// Sizes has the sizes of volumes in bytes, by name.
type Sizes map[string]uint64
