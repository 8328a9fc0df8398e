package store

import (
	"cmp"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/volumes/mark"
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
	// Stale is set if an operation has made another copy the valid one, or has not made this one valid. No task starts on it.
	Stale bool `json:",omitempty"`
	// Origin is the lineage of the data that was moved or restored into this copy, if any was.
	Origin string `json:",omitempty"`

	// The fields below need LevelMarks.

	// Mark identifies this copy on its node. It is empty until the node has reported one.
	Mark mark.Mark `json:",omitempty"`
	// Missing is set while the node does not have the data of Services, and Replaced if it has another volume with this name instead.
	Missing  bool `json:",omitempty"`
	Replaced bool `json:",omitempty"`
	// Appeared is when the volume was first seen. It is zero if an operation has filled it, or if it is older than LevelMarks.
	Appeared time.Time `json:",omitzero"`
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
