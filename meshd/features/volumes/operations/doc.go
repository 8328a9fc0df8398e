// Package operations carries out the stored operations on volumes (store.VolumeOp), which are moves, backups, restores and imports.
// [Server.Lead] runs them on the leader.
//
// A queue admits a few operations at a time (queue.go). Each operation runs in a goroutine that continues from the stored phase
// (phases.go). An [Action] supplies the data for one kind of operation. All operations that replace volumes share the other steps:
//
//	phase     the valid copy  a failure
//	copying   is on From      leaves the tasks running
//	holding   is on From      starts the tasks there again
//	starting  is on To        keeps the former data until the user removes it
//
// One transaction enters the last of these phases and changes the owners of the volumes. If an operation leaves data on a node that is
// down, the leader cleans up when that node returns (cleanup.go).
//
// While a rolling update is paused, a task that it has not reached does not move, because the task would get the version that has failed. A
// restore or an import does start that version. A move removes the exited tasks on the old node, with their logs.
//
//	GOROUTINE          OWNS       ENDS
//	Server.Lead        the queue  with the term
//	one per operation  its phase  with the operation or its clean-up
//	interruptible      -          with the step that it may interrupt
package operations
