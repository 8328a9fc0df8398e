package catalog

import "github.com/meshd/meshd/orchestrator/store"

// Tasks and services: see docs/troubleshooting.md.
const (
	// CrashLoop means that the tasks of a service exit again and again.
	// Remedy: Read the logs with `meshctl service logs SERVICE`, and correct the program or its settings.
	CrashLoop = "crash_loop"
	// TaskFailed means that a task has failed, and no other runs in its place yet, or the restart policy allows no further attempt.
	// Remedy: Correct the cause, then start it again with `meshctl service update --force SERVICE`.
	TaskFailed = "task_failed"
	// StartFailed means that nodes repeatedly cannot start the tasks of a service, for example because its image, command or mounted
	// folder is missing.
	// Remedy: Read the error with `meshctl service ps --no-trunc SERVICE`, and correct the service.
	StartFailed = "start_failed"
	// OutOfMemory means that the kernel has killed a task because it reached its memory limit, or because its node ran out of memory.
	// Remedy: Raise the limit. If the service has none, reserve memory for it, or run less on that node.
	OutOfMemory = "out_of_memory"
	// ProcessKilled means that the kernel has killed a process for lack of memory, while its task kept running.
	// Remedy: Raise the memory limit, or let the program start fewer workers.
	ProcessKilled = string(store.ProcessKilled)
	// MountFull means that the disk under a volume or bind mount of a task is full.
	// Remedy: Make room on that disk, or enlarge it.
	MountFull = string(store.MountFull)
	// Unhealthy means that the health check of tasks of a service fails. They are replaced one at a time.
	// Remedy: Check the command of the health check and the logs. If the program starts slowly, raise `start_period`.
	Unhealthy = "unhealthy"
	// Unschedulable means that no node can run a task, because of its constraints, reservations, ports or platform.
	// Remedy: Run `meshctl task explain TASK`, then relax the requirement or add a node.
	Unschedulable = "unschedulable"
	// TaskWaits means that a task has waited unusually long to start, for example for its image, its health check or an old container.
	// Remedy: The problem says what the task waits for. `journalctl -u meshd -u docker` on the node has the details.
	TaskWaits = "task_waits"
	// TaskUnstopped means that a task still runs after its grace period, for example because its log driver blocks.
	// Remedy: Let the log collector read again. Otherwise read `journalctl -u meshd -u docker` on the node.
	TaskUnstopped = "task_unstopped"
	// WaitsForVolume means that a task cannot start because the node with its volume is unavailable, or the data is missing.
	// Remedy: Bring the node back, or restore a backup. `meshctl volume release` starts the task without the data.
	WaitsForVolume = "waits_for_volume"
	// ReplicasMissing means that a service has fewer tasks than it should, and no further ones are on their way.
	// Remedy: Check its restart policy, its constraints and the cluster's limit of tasks.
	ReplicasMissing = "replicas_missing"
)

// Scheduled jobs: see docs/jobs.md.
const (
	// JobOverdue means that a scheduled job has not succeeded for three periods in a row.
	// Remedy: Read its logs. If it hangs, limit the time of each run with the label `mesh.timeout`.
	JobOverdue = "job_overdue"
)

// Autoscaling and scale to zero: see docs/scaling.md.
const (
	// WakeFailed means that a sleeping service did not start within the time that its clients wait.
	// Remedy: Read its logs. If it needs more time, raise the label `mesh.idle.wait`.
	WakeFailed = "wake_failed"
	// ScaleMaximum means that a service needs more tasks for its load, but has reached its maximum.
	// Remedy: Raise the maximum in `mesh.scale`, or raise `mesh.scale.target` if each task can take more load.
	ScaleMaximum = "scale_maximum"
	// ScaleLimited means that a service needs more tasks for its load, but a limit of its stack or of the cluster forbids them.
	// Remedy: Raise that limit, or scale other services down.
	ScaleLimited = "scale_limited"
)

// Database failover: see docs/databases.md.
const (
	// NoPrimary means that no task of a replicated database passes the check for the primary, so its clients are refused.
	// Remedy: Correct the check, or read in the database's logs why it elects no primary.
	NoPrimary = "no_primary"
	// SeveralPrimaries means that more than one task passes the check for the primary. Only the first gets clients.
	// Remedy: Make the second task a replica, or correct the check.
	SeveralPrimaries = "several_primaries"
)

// Updates and deploys: see docs/updates.md.
const (
	// UpdateStopped means that a rolling update has paused after a failure, and will not continue by itself.
	// Remedy: Correct the cause and deploy again, or run `meshctl service rollback SERVICE`.
	UpdateStopped = "update_stopped"
	// RolledBack means that an update has failed, and the service has returned to its previous version.
	// Remedy: Find the cause with `meshctl service ps --no-trunc SERVICE`, then deploy again.
	RolledBack = "rolled_back"
	// DeployWaits means that a new version waits for a service that does not exist, or has waited an hour for its dependencies or hooks.
	// Remedy: Create the missing service, correct the label `mesh.after`, or find out what hangs.
	DeployWaits = "deploy_waits"
	// UpdateErrors means that the new version of a service fails more requests than the old one. The problem ends with the next change, or
	// after an hour.
	// Remedy: Read the logs, and roll back if the errors matter.
	UpdateErrors = "update_errors"
)

// Renamed services and volumes: see docs/stacks.md.
const (
	// TwoWriters means that two services run the same program and write to the same data, usually after a rename.
	// Remedy: Remove the service with the old name.
	TwoWriters = "two_writers"
	// RenameConflict means that a new service and the one that it seems to replace need the same data, so one of them waits.
	// Remedy: If you have renamed the service, remove the old one.
	RenameConflict = "rename_conflict"
	// StartedEmpty means that a new service has started with an empty volume, although it looks like a renamed service that has data.
	// Remedy: If it should have the old data, give the volume its old name. Otherwise, the note ends after a day.
	StartedEmpty = "started_empty"
)
