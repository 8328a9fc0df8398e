package store

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// BackupSchedule describes backups that the leader writes regularly, to a folder of its machine or to an object store.
type BackupSchedule struct {
	// ID is part of the names of the files. It changes when the cluster is restored, so that a restored cluster never removes the
	// backups of the one that it comes from.
	ID    string
	Every time.Duration
	// Keep is the number of backups that are kept, or zero for all.
	Keep int `json:",omitempty"`
	// Recipients are the public keys for which the backups are encrypted, one a line.
	Recipients string
	// Folder is empty if S3 is set.
	Folder string       `json:",omitempty"`
	S3     *ObjectStore `json:",omitempty"`
	Last   BackupResult
}

// ObjectStore is a folder in a bucket of an object store with the S3 protocol.
type ObjectStore struct {
	// Endpoint is the URL of the server.
	Endpoint, Region string
	Bucket           string
	// Folder is the beginning of all keys, without a slash at its end. It may be empty.
	Folder               string `json:",omitempty"`
	AccessKey, SecretKey string
	// SessionToken belongs to temporary keys.
	SessionToken string `json:",omitempty"`
}

// BackupResult describes the last attempts of a BackupSchedule.
type BackupResult struct {
	// Tried is the time of the last attempt, and Error why it failed or did not remove old backups.
	Tried time.Time `json:",omitzero"`
	Error string    `json:",omitempty"`
	// Written, File, Size and Node describe the last backup that was written. Node is the ID of the manager that wrote it.
	Written time.Time `json:",omitzero"`
	File    string    `json:",omitempty"`
	Size    int64     `json:",omitempty"`
	Node    string    `json:",omitempty"`
}

// Failed reports whether the last attempt wrote no backup.
func (r BackupResult) Failed() bool { return r.Error != "" && !r.Written.Equal(r.Tried) }

// RenewBackups returns schedules as those of a restored cluster, which has not written any backup yet.
func RenewBackups(of []BackupSchedule) []BackupSchedule {
	var out []BackupSchedule
	for _, b := range of {
		b.ID, b.Last = NewID(), BackupResult{}
		out = append(out, b)
	}
	return out
}

// KindRepository is the kind of Repository.
const KindRepository Kind = "repository"

// BackupTarget is where the backups of volumes are. Only managers know it.
type BackupTarget struct {
	// ID is also in a file of the target, which tells it from an empty mount point or another manager's folder of the same name.
	ID string
	// Folder is empty if S3 is set.
	Folder string       `json:",omitempty"`
	S3     *ObjectStore `json:",omitempty"`
	// Password opens all repositories.
	Password string
	// Daily says that pinned volumes are backed up without a label. A target that was set before level 5 lacks it.
	Daily bool `json:",omitempty"`
}

// VolumeBackup is a complete backup of one volume.
type VolumeBackup struct {
	// Repository is the path in the target, and ID that of the snapshot there.
	Repository, ID string
	// Time is the moment whose data it has, by the leader's clock. Volumes that were backed up together have the same.
	Time time.Time
	// Size is that of the files, and Added what the target needed for them.
	Size  int64
	Added int64 `json:",omitempty"`
	// Lineage is that of the volume. Backups of one lineage never push out those of another.
	Lineage string `json:",omitempty"`
	// Group has the repositories of all volumes that were backed up together, separated by spaces.
	Group string `json:",omitempty"`
	// Loss is set from a backup that has shrunk drastically until a user restores the volume or accepts that. It is unknown without Compared.
	Loss     Loss `json:",omitzero"`
	Compared bool `json:",omitempty"`
	// Keep is the retention at the time of the backup. Earlier versions did not record it.
	Keep Retention `json:",omitzero"`
}

// Loss says that a volume has probably lost its data between two backups.
type Loss struct {
	// Before and After are the IDs of these backups, and From and To their sizes.
	Before, After string
	From, To      int64
	// Time is that of Before.
	Time time.Time
}

// Retention has values of the label mesh.backup.keep.
type Retention struct {
	// Rules are in force. Next is a stricter value that replaces them at Due, or empty.
	Rules string
	Next  string    `json:",omitempty"`
	Due   time.Time `json:",omitzero"`
}

// Repository sums up the backups of one volume. The target has their list, since this state may come from an older backup itself.
type Repository struct {
	swarm.Meta
	// Path is the folder in the target.
	Path string
	// Volume and Service are names. Hostname is set if each node has data of its own under these names.
	Volume   string
	Service  string `json:",omitempty"`
	Hostname string `json:",omitempty"`
	// Newest is zero until there is a backup.
	Newest VolumeBackup `json:",omitzero"`
	// Restored is the backup that the volume last got back, and RestoredAfter the ID that Newest had then.
	Restored      VolumeBackup `json:",omitzero"`
	RestoredAfter string       `json:",omitempty"`
	// Accepted is After of the last Loss that a user has accepted.
	Accepted string `json:",omitempty"`
	// Backup, Prune and Check are the last attempts to add a backup, to remove old ones, and to read them.
	Backup Attempt `json:",omitzero"`
	Prune  Attempt `json:",omitzero"`
	Check  Attempt `json:",omitzero"`
	// Checks counts the checks that have passed. It selects the part of the data that the next one reads.
	Checks int `json:",omitempty"`
	// Damaged is set from when a check finds bad data until one passes.
	Damaged bool `json:",omitempty"`
	// CheckAsked and PruneAsked count the requests of users that the leader has yet to carry out.
	CheckAsked, PruneAsked int `json:",omitempty"`
}

// Current returns the backup that is closest to the present data of the volume. It has no Loss that was accepted.
func (o *Repository) Current() VolumeBackup {
	b := o.Newest
	if o.RestoredAfter == b.ID && b.ID != "" {
		b = o.Restored
	}
	if b.Loss.After == o.Accepted {
		b.Loss = Loss{}
	}
	return b
}

// Attempt says when something was tried, and why it failed if it did.
type Attempt struct {
	At    time.Time
	Error string `json:",omitempty"`
}

// Kind implements Object.
func (*Repository) Kind() Kind { return KindRepository }

// Key implements Object.
func (o *Repository) Key() string       { return o.Path }
func (o *Repository) meta() *swarm.Meta { return &o.Meta }
func (o *Repository) clone() Object     { c := *o; return &c }

// Repository returns the repository with a path, or nil if there is none.
func (v *View) Repository(path string) *Repository { return repositoryTable.in(v).get(path) }

// Repositories returns all repositories, sorted by path.
func (v *View) Repositories() []*Repository { return repositoryTable.in(v).all() }

// RepositoriesOf returns the repositories of the volumes with a name, sorted by path.
func (v *View) RepositoriesOf(volume string) []*Repository {
	return repositoryTable.in(v).by(volumeByName, volume)
}
