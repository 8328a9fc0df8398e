package backupsapi

import "time"

// VolumeBackup is a backup of one volume.
type VolumeBackup struct {
	// ID is that of the snapshot in Repository, which is a folder of the target. It is empty if a volume has no backup yet.
	ID, Repository  string
	Volume, Service string
	// Hostname is set if each node has its own data under this name.
	Hostname    string    `json:",omitempty"`
	Time        time.Time `json:",omitzero"`
	Size, Added int64
	Notes       []string `json:",omitempty"`
}

// VolumeRestoreRequest is the request of Restore.
type VolumeRestoreRequest struct {
	// At selects the newest backup up to a time, ID one by the beginning of its ID, and From those of the node with a hostname.
	At       time.Time `json:",omitzero"`
	ID, From string
	// To is the node that gets the data, and As the name of a new volume for it.
	To, As string
	// Replace allows the restore to stop tasks and to set the present data aside.
	Replace bool
	DryRun  bool
}

// VolumeRestore is the response to a VolumeRestoreRequest.
type VolumeRestore struct {
	// Backups begins with that of the requested volume.
	Backups          []VolumeBackup
	NodeID, Hostname string
	// Effects are sentences about tasks and present data. If there are any, the request needs Replace.
	Effects  []string `json:",omitempty"`
	Warnings []string `json:",omitempty"`
	// Operation is the ID of the operation, except in a dry run.
	Operation string `json:",omitempty"`
}
