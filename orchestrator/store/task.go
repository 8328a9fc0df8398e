package store

import (
	"net/netip"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

// Task is a run of a service's container. In the store its swarm.Task.Spec is empty (see Spec),
// and NetworksAttachments contain only the IDs of the networks. View.JoinTask adds both.
//
// A task without a service is an attachment: a container that a user has connected to cluster
// networks. It has its own spec with a NetworkAttachmentSpec and the networks, and the name of
// the container. When the container is stopped, the state of the task returns from running to
// starting.
type Task struct {
	swarm.Task
	SpecVersion uint64
	// Follows is later than the Order of the slot's earlier tasks. It is only set if CreatedAt is not, after a step of the clock.
	Follows time.Time `json:",omitzero"`
	// Reason belongs to Status. Read it with Why.
	Reason reasons.Stored[reasons.Task] `json:",omitzero"`
	// Wanted are the addresses that an attachment requests.
	Wanted []netip.Addr `json:",omitempty"`
	// Beside is set if the container of an attachment needs the DNS server of its engine.
	Beside bool `json:",omitempty"`
	// HasGateway is set if one of these networks provides a gateway for the container.
	HasGateway bool `json:"WayOut,omitempty"`
	// OldPorts is set if the published ports of an attachment count like Service.OldPorts.
	OldPorts bool `json:",omitempty"`
	// Restarts is the number of times that a task of this slot was replaced after it had ended
	// by itself, and RestartedAt are the times. They are only recorded if the restart policy
	// limits the attempts, and are reset when SpecVersion changes.
	Restarts    uint64      `json:",omitempty"`
	RestartedAt []time.Time `json:",omitempty"`
	// Failures counts the tasks of the slot that have failed in a row before this one, soon after their start.
	Failures uint8 `json:",omitempty"`
	// Checked is set if the container has a health check, and Volumeless if its image declares no volume.
	Checked, Volumeless bool `json:",omitempty"`
	// Ejected is set while a running task gets no connections, because its health check fails. Evicted lets its node end it for that.
	Ejected, Evicted bool `json:",omitempty"`

	// The fields from here to Resumes record how one task replaces another. tasklife.Phase says what they mean together.

	MovesTo    string    `json:",omitempty"` // an emptier node that has room for the task
	Displaced  bool      `json:",omitempty"` // a pinned slot needs its room
	Stranded   bool      `json:",omitempty"` // its node went down after it had started
	Reachable  bool      `json:",omitempty"` // it is stranded, but keeps its traffic: see Node.Responds
	Finishing  bool      `json:",omitempty"` // it has just lost that traffic, and keeps its open connections
	Returned   time.Time `json:",omitzero"`  // when the leader noticed that this node is back
	Standby    bool      `json:",omitempty"` // it only tests whether a successor could run
	PreparedOn string    `json:",omitempty"` // the node of the standby that came before it
	Replaces   string    `json:",omitempty"` // the task that ran in the slot when this one was created
	InPlace    bool      `json:",omitempty"` // it may have the ports and resources of that task
	AheadOf    string    `json:",omitempty"` // the operation that brings its volumes, until it is told to start
	HeldBy     string    `json:",omitempty"` // the operation on volumes for which it was stopped
	Resumes    string    `json:",omitempty"` // the node on which it continues the work of a task that was held

	// Inherits is the ID of the first of the tasks that pass the files of their containers on to this one (services/inherit.go).
	Inherits string `json:",omitempty"`

	// Dormant is set if the task was created while its service was asleep. It stays set after the start.
	Dormant bool `json:",omitempty"`
	// Slept is set if the task was shut down while its service was asleep. The restart policy does not apply to its end.
	Slept bool `json:",omitempty"`
	// OneOff is set if the task runs a one-off command.
	OneOff *OneOff `json:",omitempty"`
	// Serves is set if the task runs a database server on storage that nodes share.
	Serves *database.DataLock `json:",omitempty"`
	// Claim is what its node has last reported about label.Primary. Service.Primary says who gets the connections.
	Claim protocol.PrimaryCheck `json:",omitzero"`
	// Reload is the last reload of the task, or nil.
	Reload *Reload `json:",omitempty"`
	// Exposed are the TCP ports that the image names. The HTTP entry leads requests there.
	Exposed []uint16 `json:",omitempty"`
	// Fenced is set if the task cannot run without a lease (package fence). Lease is the name of the lease
	// once it was granted; see tasklife.Leased.
	Fenced bool   `json:",omitempty"`
	Lease  string `json:",omitempty"`
}

// Order returns what the tasks of a slot are sorted by. It may lie in the future, so no delay must count from it.
func (o *Task) Order() time.Time {
	if o.Follows.After(o.CreatedAt) {
		return o.Follows
	}
	return o.CreatedAt
}

// Began returns when the task was created. If the clock was ahead then, the time of its last change stands in.
func (o *Task) Began() time.Time {
	if o.UpdatedAt.Before(o.CreatedAt) && !o.UpdatedAt.IsZero() {
		return o.UpdatedAt
	}
	return o.CreatedAt
}

// Why returns the reasons for the status of the task.
func (o *Task) Why() reasons.Task {
	if o.Reason.Explains(o.Status.Message, o.Status.Err) {
		return o.Reason.Reason
	}
	return reasons.TaskFromText(o.Status)
}

// SetReason stores the reasons for the present status. An ordinary status takes no room.
func (o *Task) SetReason(why reasons.Task) {
	if o.Reason = (reasons.Stored[reasons.Task]{}); why != 0 || o.Status.Err != "" {
		o.Reason = reasons.Beside(why, o.Status.Message+o.Status.Err)
	}
}

// Explain replaces the error in the status of the task.
func (o *Task) Explain(why reasons.Task, text string) {
	why |= o.Why() & reasons.InMessage
	o.Status.Err = text
	o.SetReason(why)
}

// Kind implements Object.
func (*Task) Kind() Kind { return KindTask }

// Key implements Object.
func (o *Task) Key() string       { return o.ID }
func (o *Task) meta() *swarm.Meta { return &o.Meta }
func (o *Task) clone() Object     { c := *o; return &c }

// Attached reports whether the task is an attachment.
func (o *Task) Attached() bool { return o.Spec.NetworkAttachmentSpec != nil }

// Hook reports whether the task runs a pre-start hook or a one-off command. Such a task is not a replica of its service.
func (o *Task) Hook() bool { return o.Labels[label.PreStart] != "" || o.OneOff != nil }

// OneOffLease is how long the task of a one-off command outlives the last renewal by its client.
const OneOffLease = time.Minute

// OneOff is the state of the client of a one-off command.
type OneOff struct {
	// Attached is set once the client receives the container's output, so that the command may start.
	Attached bool `json:",omitempty"`
	// Renewals counts the signs of life of the client.
	Renewals uint64 `json:",omitempty"`
}

// Reload is the move of a running task to a version of its service that differs only in the data of secrets and configs.
type Reload struct {
	// Number counts the reloads of the task.
	Number uint64
	Signal string
	Began  time.Time
	// From and To are numbers of Specs. The task has To from the beginning, and returns to From if the reload fails.
	From, To uint64
	// Pending is set until the node has reported the result.
	Pending bool `json:",omitempty"`
}

// Reloading reports whether the task runs and may not have the files of its version yet.
func (o *Task) Reloading() bool {
	return o.Reload != nil && o.Reload.Pending && o.Status.State == swarm.TaskStateRunning
}
