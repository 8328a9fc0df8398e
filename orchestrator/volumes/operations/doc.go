// Package operations carries out the stored operations on volumes: moves, backups, restores and imports. It runs on the leader.
//
// The queue admits a few operations at a time (queue.go). Each runs in a goroutine that continues from the stored phase (phases.go). An
// Action supplies the data. All else is the same for each operation that replaces volumes:
//
//	phase     the valid copy  a failure
//	copying   is on From      leaves the tasks running
//	holding   is on From      starts the tasks there again
//	starting  is on To        keeps the former data until the user removes it
//
// One transaction enters the last of these phases and changes the owners. What an operation leaves on a node that is down is cleaned up
// when the node returns (cleanup.go).
//
// A task that a paused update has not reached does not move, because it would get the version that has failed. A restore or an import does
// start that version. A move removes the exited tasks on the old node, with their logs.
//
//	GOROUTINE          OWNS       ENDS
//	Server.Lead        the queue  with the term
//	one per operation  its phase  with the operation or its clean-up
//	interruptible      -          with the step that it may interrupt
package operations
