package store

import (
	"cmp"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// Volume is a named volume on one node. Nodes with a volume of the same name have separate copies.
type Volume struct {
	swarm.Meta
	Name   string
	NodeID string
	// Hostname is that of the node, which may have been removed since.
	Hostname string
	// Remote is set if the data is not on the node's own disk.
	Remote bool `json:",omitempty"`
	// Options is a checksum of the driver and its options, or zero if they are unknown.
	Options uint32 `json:",omitempty"`
	// Services are the names of the services whose data is in this copy, sorted. They may have been removed.
	Services []string `json:",omitempty"`
	// Released is set if the administrator has let the tasks of these services start without this copy.
	Released bool `json:",omitempty"`
	// Abandoned is set if this is a kept volume whose slot has gone on without it. Its node removes it.
	Abandoned bool `json:",omitempty"`
	// Blank is set if the copy appeared for a task that only reads it, and has had no files since.
	Blank bool `json:",omitempty"`
	// Stale is set if an operation has made another copy the valid one, or has not made this one valid. No task starts on it.
	Stale bool `json:",omitempty"`
	// Origin is the lineage of the data that was moved or restored into this copy, if any was.
	Origin string `json:",omitempty"`

	// Mark identifies this copy on its node. It is empty until the node has reported one.
	Mark protocol.VolumeID `json:",omitempty"`
	// Missing is set while the node does not have the data of Services, and Replaced if it has another volume with this name instead.
	Missing  bool `json:",omitempty"`
	Replaced bool `json:",omitempty"`
	// Appeared is when the volume was first seen. It is zero if an operation has filled it, or if it was recorded before level 3.
	Appeared time.Time `json:",omitzero"`

	// Written is the newest stamp of the data. If the node has only older data, Replaced is set, and ReturnedTo is the time of that.
	Written    time.Time `json:",omitzero"`
	ReturnedTo time.Time `json:",omitzero"`
	// WrittenBefore is the time of the data before Written, or zero if that is unknown. A power cut may take a disk back to it.
	WrittenBefore time.Time `json:",omitzero"`
	// NewerOn is the ID of a node that has newer data than this missing copy had.
	NewerOn string `json:",omitempty"`
	// Forgotten is set if tasks had used the copy before it was recorded.
	Forgotten bool `json:",omitempty"`
	// Share is set with Remote if the volume is bound to a directory on a network share.
	Share bool `json:",omitempty"`
}

// Lineage identifies the data through moves and restores. A volume that starts empty has a new one, so its backups do not push
// out those of the lost data.
func (o *Volume) Lineage() string {
	return cmp.Or(o.Origin, o.NodeID+"-"+strconv.FormatInt(cmp.Or(o.Appeared, o.CreatedAt).UnixMilli(), 36))
}

// VolumeKey returns the key of a volume on a node.
func VolumeKey(name, nodeID string) string { return nodeID + "/" + name }

// Kind implements Object.
func (*Volume) Kind() Kind { return KindVolume }

// Key implements Object.
func (o *Volume) Key() string       { return VolumeKey(o.Name, o.NodeID) }
func (o *Volume) meta() *swarm.Meta { return &o.Meta }
func (o *Volume) clone() Object     { c := *o; return &c }

// Volume returns the volume with a name on a node, or nil if there is none.
func (v *View) Volume(name, nodeID string) *Volume {
	return volumeTable.in(v).get(VolumeKey(name, nodeID))
}

// Volumes returns the volumes of all nodes, sorted by node ID and name.
func (v *View) Volumes() []*Volume { return volumeTable.in(v).all() }

// VolumesNamed returns all copies of a volume, sorted by node ID.
func (v *View) VolumesNamed(name string) []*Volume { return volumeTable.in(v).by(volumeByName, name) }

// VolumesOnNode returns the volumes of a node, sorted by name.
func (v *View) VolumesOnNode(id string) []*Volume { return volumeTable.in(v).by(volumeByNode, id) }

// VolumesOf returns the copies that have the data of the service with a name.
func (v *View) VolumesOf(service string) []*Volume {
	return volumeTable.in(v).by(volumeByOwner, service)
}

// KindVolumeOp is the kind of VolumeOp.
const KindVolumeOp Kind = "volume-op"

// VolumeAction is what an operation does with its volumes.
type VolumeAction string

// The actions.
const (
	MoveVolumes    VolumeAction = "move"
	BackUpVolumes  VolumeAction = "backup"
	RestoreVolumes VolumeAction = "restore"
	ImportVolumes  VolumeAction = "import"
)

// VolumeCause is why an operation was created.
type VolumeCause string

// The causes.
const (
	ByRequest    VolumeCause = "request"
	ByDrain      VolumeCause = "drain"
	ByConstraint VolumeCause = "constraint"
	BySchedule   VolumeCause = "schedule"
)

// VolumePhase says how far an operation has got, and so what the tasks with its volumes may do.
type VolumePhase string

// An operation passes through the phases in this order, and skips those that it does not need.
const (
	// OpQueued waits for its turn.
	OpQueued VolumePhase = "queued"
	// OpCopying copies while the tasks run. Their successors are prepared on the node To.
	OpCopying VolumePhase = "copying"
	// OpHolding stops the tasks and starts none, so that the rest can be copied.
	OpHolding VolumePhase = "holding"
	// OpStarting is stored together with the new owners of the volumes. Tasks may start, so there is no way back.
	OpStarting VolumePhase = "starting"
	// OpDone and OpFailed are the ends.
	OpDone   VolumePhase = "done"
	OpFailed VolumePhase = "failed"
)

// VolumeOp is an operation on volumes that the leader carries out, whether or not its client stays. A copy of a volume is in at most one
// operation that has not ended.
type VolumeOp struct {
	swarm.Meta
	ID     string
	Action VolumeAction
	Cause  VolumeCause
	// Volumes are the names of the volumes, sorted. Those of one task belong together, such as a database's tables and its log.
	Volumes []string
	// Service is the name of the service whose labels apply, if there is one.
	Service string `json:",omitempty"`
	// From is the ID of the node with the valid copies. For a restore or an import it may be gone, empty, or the same as To.
	From string `json:",omitempty"`
	// Marks are those of the copies on From. The node reads no volume that has another.
	Marks protocol.VolumeIDs `json:",omitempty"`
	// To is the ID of the node that gets the data. It is empty for a backup, and until the scheduler has chosen one.
	To string `json:",omitempty"`
	// Rate limits the bytes per second while the tasks run. Zero means the default, and a negative value no limit.
	Rate int64 `json:",omitempty"`
	// Uploader is the ID of the manager to which a client sends the archive of an import.
	Uploader string `json:",omitempty"`
	// Backups are those to restore, or those that were made, by the name of the volume.
	Backups map[string]VolumeBackup `json:",omitempty"`

	// Phase has lasted since Since.
	Phase VolumePhase
	Since time.Time
	// Installing is set during the hold, when the staging copies are complete. From then on, they may have replaced the volumes on To.
	Installing bool `json:",omitempty"`
	// Switched is set together with OpStarting. The copies on To are then the valid ones, even if the operation fails.
	Switched bool `json:",omitempty"`
	// Cancel is the reason why the operation should be given up, if that is still possible.
	Cancel string `json:",omitempty"`
	// Error is why the operation failed, or why its last attempt did.
	Error string `json:",omitempty"`
	// Bytes is the size of the data, and Held how long the tasks were stopped or paused.
	Bytes int64         `json:",omitempty"`
	Held  time.Duration `json:",omitempty"`
	// Kept lists the volumes that have the former data.
	Kept []KeptVolume `json:",omitempty"`
	// Cleaned is set when the operation has ended and has left no work on any node.
	Cleaned bool `json:",omitempty"`
}

// KeptVolume is former data under a new name, so that no task starts on it.
type KeptVolume struct {
	Name, NodeID string
	// Until is when it is removed. It is zero while that is not decided, and for data that only the user removes.
	Until time.Time `json:",omitzero"`
}

// Ended reports whether the operation is done or has failed.
func (o *VolumeOp) Ended() bool { return o.Phase == OpDone || o.Phase == OpFailed }

// Kind implements Object.
func (*VolumeOp) Kind() Kind { return KindVolumeOp }

// Key implements Object.
func (o *VolumeOp) Key() string       { return o.ID }
func (o *VolumeOp) meta() *swarm.Meta { return &o.Meta }
func (o *VolumeOp) clone() Object     { c := *o; return &c }

// VolumeOp returns the operation with an ID, or nil if there is none.
func (v *View) VolumeOp(id string) *VolumeOp { return volumeOpTable.in(v).get(id) }

// VolumeOps returns all operations, sorted by ID.
func (v *View) VolumeOps() []*VolumeOp { return volumeOpTable.in(v).all() }

// VolumeOpsOn returns the operations on all copies of a volume, sorted by ID. It includes those that have ended.
func (v *View) VolumeOpsOn(name string) []*VolumeOp {
	return volumeOpTable.in(v).by(volumeByName, name)
}

// KindVolumeOwners is the kind of VolumeOwners.
const KindVolumeOwners Kind = "claims"

// VolumeOwners records which stacks own the names of volumes, since these outlast their services. Only requests of restricted users write
// it.
type VolumeOwners struct {
	swarm.Meta
	// Prefix is what precedes the first underscore. Stacks whose names can collide thus write to the same object.
	Prefix string
	// Volumes has the stack for each name or pattern (package owner).
	Volumes map[string]string
}

// Kind implements Object.
func (*VolumeOwners) Kind() Kind { return KindVolumeOwners }

// Key implements Object.
func (o *VolumeOwners) Key() string       { return o.Prefix }
func (o *VolumeOwners) meta() *swarm.Meta { return &o.Meta }
func (o *VolumeOwners) clone() Object     { c := *o; return &c }

// VolumeOwners returns the claims to the names with a prefix, or nil if there are none.
func (v *View) VolumeOwners(prefix string) *VolumeOwners { return volumeOwnersTable.in(v).get(prefix) }
