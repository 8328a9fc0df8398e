// Package reasons defines the typed reasons that accompany the status messages of tasks, updates and nodes. Code
// branches on a reason, never on the text of a message.
//
// Code that writes a message also stores its reason. Earlier versions and Docker's API have only the message, so
// texts.go derives the reason from the text.
package reasons

import (
	"errors"
	"hash/crc32"
)

// Task is a set of reasons for the status of a task. The values are stored, so new ones go at the end.
type Task uint32

// The reasons of tasks.
const (
	Pulling         Task = 1 << iota // it waits for its image
	PullRetried                      // the pull has failed, and is tried again
	LocalImage                       // it uses its node's copy of the image, because the pull has failed
	AwaitsVolume                     // it waits for an operation on its volume
	AwaitsStop                       // it waits for another container
	NeedsStopFirst                   // that is its predecessor, which nobody has told to stop
	SecondServer                     // another database server has its data directory
	AwaitsLease                      // it is fenced, and lacks its lease
	StartFailed                      // the engine could not start its program
	Unhealthy                        // it was stopped for its health check
	LeftUnhealthy                    // its health check has given up, and it is left running
	ServesUnhealthy                  // it gets connections nevertheless
	OutOfMemory                      // the kernel has killed it
	FirstStart                       // it has failed while it filled an empty volume
	Interrupted                      // it has ended with its machine or its engine
	TimedOut                         // it has reached its time limit
	StaysAwake                       // sleep would lose its data
	_                                // stored tasks of release 0.7 may have this bit
	Sleeping                         // it starts when its service is used
	VolumeAway                       // the node with its volume cannot run it
	DiskFull                         // nodes refuse it for lack of space
	AwaitsTrial                      // the first replica has yet to show whether it is a database server
	Unchecked                        // it accepts clients too early after a wake, and has no health check
	Remark                           // only the API adds this text to a task that has no error
	ResultUnknown                    // it must not run twice, and its node has not returned

	// InMessage are told by the Message of a status, and all others by its Err.
	InMessage = NeedsStopFirst | ServesUnhealthy | Sleeping
	// Harmless are no failures. They use Err because "service ps" shows no other text.
	Harmless = Pulling | LocalImage | AwaitsVolume | AwaitsTrial | Unchecked | Remark
)

// Has reports whether r has any of some reasons.
func (r Task) Has(some Task) bool { return r&some != 0 }

// Update is the reason for the status of an update.
type Update struct {
	// Held is set while the version waits. Missing says that it waits for a service that does not exist.
	Held, Missing bool `json:",omitempty"`
	// RolledBack is set if a failure has undone the update, and Skipped if a rollback does not repeat a service that runs once.
	RolledBack, Skipped bool `json:",omitempty"`
	// Undoes is set while an update is paused, and about to be rolled back.
	Undoes bool `json:",omitempty"`
	// FailedRequests is set if responses have stopped the update, and TooFew if there were too few to judge it.
	FailedRequests, TooFew bool `json:",omitempty"`
	// NoRoom is set if new tasks could not start first.
	NoRoom bool `json:",omitempty"`
	// Task is the ID of a task, and Service the name of a dependency, that the update waits for or has failed by.
	Task, Service string `json:",omitempty"`
	// Warning has the figures of an update that goes on although it fails more requests.
	Warning string `json:",omitempty"`
}

// Node is the reason for the status of a node.
type Node string

// The reasons of nodes.
const (
	Left     Node = "left"
	Conflict Node = "conflict" // it has claimed the name or the address of another
)

// Stored is a reason as an object keeps it. A restore, or a manager before release 0.5, may have changed the message and left the reason,
// so a checksum ties the two together.
type Stored[T any] struct {
	Reason T `json:",omitzero"`
	Sum    uint32
}

// Beside returns a reason for a message.
func Beside[T any](reason T, message string) Stored[T] { return Stored[T]{reason, checksum(message)} }

// Explains reports whether the reason was stored for a message, which may be given in parts.
func (s Stored[T]) Explains(message ...string) bool {
	return s.Sum != 0 && s.Sum == checksum(message...)
}

func checksum(parts ...string) (sum uint32) {
	for _, p := range parts {
		sum = crc32.Update(sum, crc32.IEEETable, []byte(p))
	}
	return sum
}

type taskError struct {
	error
	reason Task
}

func (e taskError) Unwrap() error { return e.error }

// With adds a reason to an error that may become the status of a task.
func With(reason Task, err error) error { return taskError{err, reason | Of(err)} }

// Of returns the reasons that With has added to an error.
func Of(err error) Task {
	e, _ := errors.AsType[taskError](err)
	return e.reason
}
