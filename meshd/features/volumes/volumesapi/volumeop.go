package volumesapi

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// VolumeOp is a move, a backup, a restore or an import.
type VolumeOp struct {
	ID, Action, Cause string
	Volumes           []string
	Service           string `json:",omitempty"`
	// From and To are hostnames.
	From, To string `json:",omitempty"`
	// Phase is queued, copying, holding, starting, done or failed. It has lasted since Since.
	Phase          string
	Created, Since time.Time
	// Step is what it is doing now. That step has handled Done of Total bytes. Total is zero if it is not known.
	Step        string `json:",omitempty"`
	Done, Total int64  `json:",omitempty"`
	Error       string `json:",omitempty"`
	// Bytes is the size of the data, and Held how long the tasks were stopped or paused.
	Bytes int64         `json:",omitempty"`
	Held  time.Duration `json:",omitempty"`
	Kept  []KeptVolume  `json:",omitempty"`
	// Warnings are about a backup that may lack data.
	Warnings []string `json:",omitempty"`
}

// Failed reports whether the operation has ended without success.
func (o VolumeOp) Failed() bool { return o.Phase == "failed" }

// Ended reports whether the operation is done or has failed.
func (o VolumeOp) Ended() bool { return o.Phase == "done" || o.Failed() }

// KeptVolume is former data under a new name.
type KeptVolume struct {
	Name, Hostname string
	// Until is when it is removed, or zero if only the user removes it.
	Until time.Time `json:",omitzero"`
}

// MoveRequest moves a volume, and those that belong with it.
type MoveRequest struct {
	// From and To are names or IDs of nodes. From may be empty.
	From, To string
	// Rate has the form of the label mesh.volume.rate. If it is empty, that label applies.
	Rate string
}

// Members says what a change leaves of a service whose replicas each have a volume of their own.
type Members struct {
	Service string
	// Left is the number of replicas that still run, and Of the number before the change.
	Left, Of int
	// Majority is set if more than half are left.
	Majority bool
	// Says has the same as a sentence.
	Says string
}

// VolumeAdoption says where the data of a service is that is about to be created.
type VolumeAdoption struct {
	Spec swarm.ServiceSpec
	// Nodes has the ID of a node for each slot.
	Nodes map[int]string
}
