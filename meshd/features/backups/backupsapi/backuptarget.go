package backupsapi

import (
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// BackupTarget describes the target without its keys and its password.
type BackupTarget struct {
	// Place is a folder, or s3://BUCKET/FOLDER at Endpoint.
	Place        string
	Endpoint     string `json:",omitempty"`
	Repositories []Repository
	// Generated and Warnings are about a target that has just been set. Generated says that its password is a new random one.
	Generated bool     `json:",omitempty"`
	Warnings  []string `json:",omitempty"`
}

// TargetPassword has the password of the target.
type TargetPassword struct{ Password string }

// Repository sums up the backups of one volume.
type Repository struct {
	Path, Volume string
	// Newest and Checked are the times of the newest backup and of the last check, or zero if there was none.
	Newest, Checked time.Time `json:",omitzero"`
	// Checking is set until the checks that users have asked for are done.
	Checking               bool   `json:",omitempty"`
	CheckError, PruneError string `json:",omitempty"`
}

// SetBackupTarget is the request for a new target. It has either Folder or S3.
type SetBackupTarget struct {
	Folder string             `json:",omitempty"`
	S3     *store.ObjectStore `json:",omitempty"`
	// Password is by default the present one, or else a random one.
	Password string `json:",omitempty"`
	// Force allows the swarm to forget the password of its present backups.
	Force bool `json:",omitempty"`
	// New allows an empty target in a place where the swarm has had one.
	New bool `json:",omitempty"`
}

// ForgetBackups is the request to remove backups. It has exactly one of IDs, Before and All.
type ForgetBackups struct {
	// IDs may be abbreviated.
	IDs    []string  `json:",omitempty"`
	Before time.Time `json:",omitzero"`
	All    bool      `json:",omitempty"`
	DryRun bool      `json:",omitempty"`
}

// ForgottenBackup is a backup that ForgetBackups removes.
type ForgottenBackup struct {
	Repository, ID string
	Time           time.Time
	// Foreign is set if another swarm has made it, or this one before it was restored.
	Foreign bool `json:",omitempty"`
}

// AcceptChange is the request to let backups expire that are held back after a change.
type AcceptChange struct {
	// Size accepts that the volume has shrunk, and Retention a stricter mesh.backup.keep.
	Size, Retention, DryRun bool `json:",omitempty"`
}
