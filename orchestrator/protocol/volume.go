package protocol

import (
	"regexp"
	"slices"
	"time"
)

// MaxVolumes limits the named volumes that a node reports.
const MaxVolumes = 5000

// DecideTimeout limits how long after the start of meshd tasks wait for the comparison of stamps. It still stops them if it comes later.
const DecideTimeout = 2 * time.Minute

// StampInterval is the time between two stamps of a volume in use. It also gets one when a task starts or ends. A disk may lose
// one stamp, so a return to a snapshot shows after twice this time.
const StampInterval = 30 * time.Second

// VolumeReport lists the named volumes of the sender. A node sends it in each session, and after each change.
type VolumeReport struct {
	Volumes []Volume
	// MovedAway names the volumes that the node has set aside because another one has the valid copy, or has lost with their disk, sorted.
	MovedAway []string `json:",omitempty"`
	// Removed names the volumes that a user has asked to remove since the last report, sorted.
	Removed []string `json:",omitempty"`
	// Seen and Witnessed are Stamp and Stamps of the last reply.
	Seen      time.Time            `json:",omitzero"`
	Witnessed map[string]time.Time `json:",omitempty"`
}

// VolumeReply answers a VolumeReport.
type VolumeReply struct {
	// Protected names the volumes that a prune must spare, and Unmarked those that need a mark.
	Protected []string `json:",omitempty"`
	Unmarked  []string `json:",omitempty"`
	// Forgotten names those of the removed volumes whose records are gone now.
	Forgotten []string `json:",omitempty"`
	// Abandoned names the kept volumes to remove as soon as no container has them.
	Abandoned []string `json:",omitempty"`
	// Again asks for another report soon, because the records do not match this one.
	Again bool `json:",omitempty"`

	// Undecided says that the manager cannot tell yet whether the volumes have the newest data. The fields below are then void.
	Undecided bool `json:",omitempty"`
	// Stamp is for the volumes that tasks write to, except for the Invalid ones. Those that are also Outdated must not be used.
	Stamp    time.Time `json:",omitzero"`
	Invalid  []string  `json:",omitempty"`
	Outdated []string  `json:",omitempty"`
	// Excused says that enough other nodes remember Stamps.
	Excused bool `json:",omitempty"`
	// Stamps are those of the only manager's volumes, for its workers to remember.
	Stamps map[string]time.Time `json:",omitempty"`
}

// MaxKept limits the kept volumes of a task (package kept).
const MaxKept = 64

// DataWatch says which data the node of a task has to look for.
type DataWatch struct {
	// Volumes says that anonymous volumes, also those of the image, become kept volumes when they get data.
	Volumes bool `json:",omitempty"`
	// Anchor is the name of the kept volume to create when the task has written to a bind mount, or "".
	Anchor string `json:",omitempty"`
	// Locks says that the task becomes the server of shared storage on which it locks files.
	Locks bool `json:",omitempty"`
}

// TaskVolume says what the managers know of a named volume of a task.
type TaskVolume struct {
	Name   string
	Writes bool `json:",omitempty"`
	// Mark is that of the only data with which the task may start, or empty.
	Mark VolumeID `json:",omitempty"`
	// Expected says that the node has the task's data, so that the task must not start with a new volume.
	Expected bool `json:",omitempty"`
	// Required says that the task waits for that data even if it was lost with the engine's directory.
	Required bool `json:"Pinned,omitempty"`
	// Incoming says that the data arrives between the creation of the container and its start.
	Incoming bool `json:",omitempty"`
	// Moving says that it comes from a volume of another node.
	Moving bool `json:",omitempty"`
	// Share is the directory to which the volume is bound, if nodes have that on a network share.
	Share string `json:",omitempty"`
}

// Volume is a named volume of a node.
type Volume struct {
	Name string
	// Remote says that the data is not on the node's own disk.
	Remote bool `json:",omitempty"`
	// Share says that it is in a directory on a network share. MayBeShare says that earlier versions take its file system for one.
	Share      bool `json:",omitempty"`
	MayBeShare bool `json:",omitempty"`
	// Empty says that it is in the engine's own directory, and has no files.
	Empty bool `json:",omitempty"`
	// Options is a checksum of the driver and its options, or zero if they are unknown. The options may contain passwords.
	Options uint32   `json:",omitempty"`
	Mark    VolumeID `json:",omitempty"`
	// Written is the volume's stamp, or zero if it has none.
	Written time.Time `json:",omitzero"`
}

// volumeName matches the names that the engine's own driver accepts.
var volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)

// Valid reports whether a volume may be in a report.
func (v Volume) Valid() bool {
	const lastYear = 9000 // JSON must be able to express later stamps
	return len(v.Name) <= MaxName && volumeName.MatchString(v.Name) && v.Mark.Valid() &&
		max(v.Written.Year(), v.Mark.InstalledAt().Year()) <= lastYear
}

// Validate implements rpc.Validator.
func (r VolumeReport) Validate() error {
	if n := max(len(r.Volumes), len(r.MovedAway), len(r.Removed)); n > MaxVolumes {
		return invalid("the node has %d named volumes, at most %d can be recorded", n, MaxVolumes)
	}
	if i := slices.IndexFunc(r.Volumes, func(v Volume) bool { return !v.Valid() }); i >= 0 {
		return invalid("invalid name or mark of a volume: %.100q", r.Volumes[i].Name)
	}
	return nil
}
