package catalog

import (
	"github.com/meshd/meshd/orchestrator/store"
)

// Volumes: see docs/volumes.md.
const (
	// VolumeMissing means that a node no longer has a volume that held the data of a service.
	// Remedy: Restore a backup with `meshctl volume restore`, or start empty with `meshctl volume release`.
	VolumeMissing = "volume_missing"
	// VolumeSplit means that services or replicas use volumes of the same name on different nodes, and so see different files.
	// Remedy: If they should share the files, let them run on one node. Otherwise, keep them apart with constraints.
	VolumeSplit = "volume_split"
	// VolumeOutdated means that a volume has older data than the cluster knew, as after its node was restored from a snapshot.
	// Remedy: Restore a newer backup, or accept the old data with the command that the problem names.
	VolumeOutdated = "volume_outdated"
	// OptionsIgnored means that a volume exists with another driver or other options than its service asks for.
	// Remedy: Give the volume a new name, or remove it from the nodes once its data is safe.
	OptionsIgnored = "options_ignored"
	// SecondServer means that two database servers use the same data directory, which can corrupt it.
	// Remedy: Stop the other server, run one replica, or give each replica a volume of its own.
	SecondServer = string(store.SecondServer)
	// ForeignWriter means that another container or process can write to the data of a service.
	// Remedy: Stop it, or mount the volume read-only there. If it should write, silence the problem.
	ForeignWriter = string(store.ForeignWriter)
	// DirectoryReplaced means that a task writes to a directory that was deleted or moved from its path.
	// Remedy: Put the right files at the path, then run `meshctl compose up`. Later writes of the old task are not kept.
	DirectoryReplaced = string(store.DirectoryReplaced)
	// MoveFailed means that a volume could not be moved to another node.
	// Remedy: Remove the cause that the problem names. meshd tries again.
	MoveFailed = "move_failed"
	// OperationStuck means that a move, backup, restore or import of a volume has stayed in one phase for too long.
	// Remedy: `meshctl volume operations` shows what it waits for, and `meshctl volume cancel` gives it up.
	OperationStuck = "operation_stuck"
)

// Backups: see docs/volume-backups.md.
const (
	// BackupFailed means that the last backup of a volume or of the cluster's state has failed.
	// Remedy: Remove the cause. `meshctl volume backup VOLUME` tries again at once; for the cluster's state, see `meshctl swarm backups
	// ls`.
	BackupFailed = "backup_failed"
	// BackupOverdue means that a scheduled backup of a volume or of the cluster's state was not made in time.
	// Remedy: Check that the node with the volume runs, and that the managers reach the target.
	BackupOverdue = "backup_overdue"
	// BackupTarget means that the backups of several services fail, probably because of their target.
	// Remedy: Make sure that there is a target, that the managers reach it, and that it has room.
	BackupTarget = "backup_target"
	// SingleCopy means that volumes keep services on their nodes, and get no regular backups.
	// Remedy: Set a target with `meshctl volume target set`. A service whose data is disposable takes the label `mesh.backup=off`.
	SingleCopy = "single_copy"
	// PasswordUnsaved means that only the cluster may have the password of the volume backups, so they would be lost with it.
	// Remedy: Print it with `meshctl volume target password`, and keep it outside of the cluster.
	PasswordUnsaved = "password_unsaved"
	// BackupDamaged means that a check has found damage in the backups of a volume.
	// Remedy: Examine the target's storage. Make a new backup, which repairs what it can, then run `meshctl volume check VOLUME`.
	BackupDamaged = "backup_damaged"
	// BackupShrunk means that a volume has shrunk so much that data may be lost. None of its backups expire meanwhile.
	// Remedy: If data is lost, restore a backup. Otherwise, run `meshctl volume accept --size VOLUME`.
	BackupShrunk = "backup_shrunk"
	// RetentionStricter means that a changed label keeps fewer backups than before, and meshd waits before it removes them.
	// Remedy: Undo the change, or confirm it with `meshctl volume accept --retention VOLUME`.
	RetentionStricter = "retention_stricter"
	// CheckFailed means that the backups of a volume could not be checked.
	// Remedy: Make sure that the leader reaches the target, then run `meshctl volume check VOLUME`.
	CheckFailed = "check_failed"
	// CheckOverdue means that the backups of a volume have not been checked for three days.
	// Remedy: Make sure that the leader reaches the target, then run `meshctl volume check VOLUME`.
	CheckOverdue = "check_overdue"
	// PruneFailed means that expired backups of a volume could not be removed.
	// Remedy: Make sure that the managers may delete files in the target, and that it has room.
	PruneFailed = "prune_failed"
)

// Images without a registry: see docs/images.md.
const (
	// ImageLost means that no registry has an image, and no reachable node keeps a copy.
	// Remedy: Bring back a node that has the image, or build and deploy it again.
	ImageLost = "image_lost"
	// ImageSingle means that no registry has an image, and only one node keeps a copy.
	// Remedy: Unless a copy is on its way, check the other nodes and their disks. The leader's log has the cause.
	ImageSingle = "image_single"
)
