// Package services is the service orchestrator. It creates the tasks of each
// service, replaces those that end or lose their node, and runs rolling updates.
//
// SwarmKit has one loop for replicated services, one for global services, one for
// jobs, one for restarts and one for updates, and all of them write to the same
// tasks. Here one function, decide, handles one service at a time. It depends only
// on stored state and the clock, so a new leader continues where the old one
// stopped, even during a restart delay or an update.
//
// Only this package creates tasks and writes DesiredState. It groups the tasks of a
// service into slots. A slot holds the current and former tasks of one replica, or
// of one node if the service is global. These rules apply to a slot:
//
//   - A task is wanted while its desired state is ready or running.
//   - A wanted task is shut down if it ended, if its node is removed, or if its node
//     no longer satisfies the constraints.
//   - If it runs and is outdated, or its node is drained, its successor is prepared
//     or started first (handover.go).
//   - If its volumes move or are replaced, their operation decides when it stops (volumes.go).
//   - If its node is down, it is shut down only when a successor starts (stranded.go).
//   - A slot without a wanted task gets a new one if the restart policy allows it. If the new task
//     has to wait, for the delay of the policy or for its predecessor to stop, its desired state is
//     ready until then. The task is placed and prepared, but not started.
//   - Repeated failures increase that delay (backoff.go), and tasks whose health checks fail are
//     replaced one at a time (health.go).
//   - While the service is asleep, the new task stays prepared (sleep.go).
//   - A slot whose restart policy allows no further task is finished until the
//     template changes or the service is scaled down.
//
// decide runs three parts, which read the same state (the type cycle). The gate makes a new version wait for other
// services and for its hooks. The reconciler applies the rules above. The updater then replaces outdated tasks.
// tasklife.Phase shows what one task goes through.
//
// Two services cannot swap their ports in host mode on one node in one deploy, because each waits for the other. A replica without a node
// does not keep an update from completing.
package services
