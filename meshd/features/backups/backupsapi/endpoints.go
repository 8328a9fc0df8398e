// Package backupsapi declares the endpoints for backups, and their types.
package backupsapi

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

const schedulesPath, targetPath = "/mesh/backups", "/mesh/volume-target"

// The endpoints for backups of the cluster's state.
var (
	// BackUpCluster streams the state. The client encrypts it, so that the passphrase never leaves the client's machine.
	BackUpCluster = endpoint.Get[endpoint.Stream]("/mesh/backup", access.Administer, endpoint.Unlimited)
	// RestoreCluster makes the node the only manager of the swarm in the request's body. It reads the whole body before it changes
	// anything. Its parameters are leave, force, listen-addr, advertise-addr and data-path-addr.
	RestoreCluster = endpoint.Post[endpoint.Stream, report.Restored]("/mesh/restore", access.Administer, endpoint.Local)
	// ListSchedules returns the schedules without the keys of object stores.
	ListSchedules = endpoint.Get[[]store.BackupSchedule](schedulesPath, access.Administer, endpoint.Manager)
	// CreateSchedule adds a schedule, whose first backup begins at once.
	CreateSchedule = endpoint.Post[store.BackupSchedule, CreatedSchedule](schedulesPath+"/create", access.Administer, endpoint.Manager).
			WithStatus(http.StatusCreated)
	// RemoveSchedule removes the schedule with an ID, which may be abbreviated. Its files remain.
	RemoveSchedule = endpoint.Delete[endpoint.None](schedulesPath+"/*", access.Administer, endpoint.Manager).WithStatus(http.StatusNoContent)
)

// The endpoints for the target that holds the backups of volumes. A "*" stands for the name of a volume or the path of a repository.
var (
	// ShowTarget describes the target.
	ShowTarget = endpoint.Get[BackupTarget](targetPath, access.Administer, endpoint.Manager)
	// SetTarget sets or replaces the target.
	SetTarget = endpoint.Post[SetBackupTarget, BackupTarget](targetPath, access.Administer, endpoint.Unlimited)
	// RemoveTarget makes the swarm forget the target. The parameter force has the meaning of SetBackupTarget.Force.
	RemoveTarget = endpoint.Delete[endpoint.None](targetPath, access.Administer, endpoint.Unlimited).WithStatus(http.StatusNoContent)
	// ShowPassword uses POST, so that it is audited and closed to clients that may only read.
	ShowPassword = endpoint.Post[endpoint.None, TargetPassword](targetPath+"/password", access.Administer, endpoint.Manager)
	// Check asks the leader to read the repositories of a volume in full, and returns their paths.
	Check = endpoint.Post[endpoint.None, []string](targetPath+"/check/*", access.Administer, endpoint.Manager)
	// CheckAll is Check for all volumes.
	CheckAll = endpoint.Post[endpoint.None, []string](targetPath+"/check", access.Administer, endpoint.Manager)
	// Forget removes backups, and returns them.
	Forget = endpoint.Post[ForgetBackups, []ForgottenBackup](targetPath+"/forget/*", access.Administer, endpoint.Unlimited)
	// Accept accepts that a volume has shrunk, or applies a stricter retention. It returns a sentence for each change.
	Accept = endpoint.Post[AcceptChange, []string](targetPath+"/accept/*", access.Administer, endpoint.Unlimited)
)

// The endpoints for backups of volumes. A "*" stands for the name of a volume.
var (
	// List returns the backups of the volume in the parameter volume, the newest first, or else the newest backup of each volume.
	List = endpoint.Get[[]VolumeBackup]("/mesh/volume-backups", access.View, endpoint.Unlimited)
	// BackUp starts a backup. The parameter node selects a copy.
	BackUp = endpoint.Post[endpoint.None, volumesapi.VolumeOp]("/mesh/volumes/*/backup", access.Deploy, endpoint.Unlimited).
		WithStatus(http.StatusCreated)
	// Restore describes a restore, and starts it unless the request is a dry run.
	Restore = endpoint.Post[VolumeRestoreRequest, VolumeRestore]("/mesh/volumes/*/restore", access.Deploy, endpoint.Unlimited)
)

// CreatedSchedule is the response of CreateSchedule.
type CreatedSchedule struct{ ID string }
