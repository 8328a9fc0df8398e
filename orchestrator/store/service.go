package store

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/overlay/policy"
)

// Service is a service that a user has created.
type Service struct {
	swarm.Service
	// SpecVersion is the number of the Spec for new tasks of this service. After a rollback there
	// are Specs with higher numbers.
	SpecVersion uint64
	// UpdateVersion is the SpecVersion that UpdateStatus belongs to.
	UpdateVersion uint64 `json:",omitempty"`
	// Reason belongs to UpdateStatus. Read it with Why.
	Reason reasons.Stored[reasons.Update] `json:",omitzero"`
	// Hold is set while no task of SpecVersion may start.
	Hold *Hold `json:",omitempty"`
	// FileChanges has the Versions.Changes of the service's secrets and configs at its last update, by ID. It outlasts a rollback, so that
	// the leader rolls out each change once.
	FileChanges map[string]uint64 `json:",omitempty"`
	// SentIn is the ID of the last deploy of its stack that had the service, or "" if that is unknown.
	SentIn string `json:",omitempty"`
	// Succeeds has the IDs of the services whose data a deploy has given to this one (package renames).
	Succeeds []string `json:",omitempty"`
	// Sleep is nil while the service is awake or waking.
	Sleep *Sleep `json:",omitempty"`
	// Scaling is the leader's last decision on the number of replicas, or nil.
	Scaling *Scaling `json:",omitempty"`
	// WokenBy is the cause for which the service last woke, such as "a deploy".
	WokenBy string `json:",omitempty"`
	// Schedule is set for scheduled jobs.
	Schedule *Schedule `json:",omitempty"`
	// Confined has the references of its current and previous spec that stay within its stack.
	Confined Confined `json:",omitzero"`
	// Primary is set by the leader while the service has label.Primary.
	Primary Primary `json:",omitzero"`
	// Data is zero until the leader has migrated a service from before level 5.
	Data ServiceData `json:",omitzero"`
	// OldPorts are those that it had published when the cluster rose to level 5. They pass a firewall that denies by default, until
	// label.OldPorts closes them. The port zero stands for the ports in host mode whose numbers the scheduler chooses.
	OldPorts []policy.Ports `json:",omitempty"`
}

// ServiceData is what the cluster knows about the data of a service beyond its spec (package volumes).
type ServiceData struct {
	// Guarded says that nodes watch where its tasks write, and that its replicas share their volumes.
	Guarded bool `json:",omitempty"`
	// Separate says that its replicas have a copy of their volumes on each node all the same.
	Separate bool `json:",omitempty"`
	// Kept has the sorted keys of the kept volumes that it owns (package kept).
	Kept []string `json:",omitempty"`
}

// Primary says which task gets the connections of a service.
type Primary struct {
	// Task is its ID and Name its name, or both are "" while there is none.
	Task, Name string `json:",omitempty"`
	Since      time.Time
}

// Confined has the references by name that restricted users have written. A name may get its service long after it was checked.
type Confined struct {
	// After has values of the label mesh.after, and ForwardAuth the names of login servers.
	After, ForwardAuth []string `json:",omitempty"`
	// ShortName says that the routes of other stacks find this service as a login server only by its full name.
	ShortName bool `json:",omitempty"`
}

// Why returns the reason for the status of the service's update.
func (o *Service) Why() reasons.Update {
	if u := o.UpdateStatus; u != nil && o.Reason.Explains(u.Message) {
		return o.Reason.Reason
	}
	return reasons.UpdateFromText(o.UpdateStatus)
}

// SetUpdate replaces the status of the service's update.
func (o *Service) SetUpdate(why reasons.Update, u swarm.UpdateStatus) {
	o.UpdateStatus, o.Reason = &u, reasons.Beside(why, u.Message)
}

// Kind implements Object.
func (*Service) Kind() Kind { return KindService }

// Key implements Object.
func (o *Service) Key() string       { return o.ID }
func (o *Service) meta() *swarm.Meta { return &o.Meta }
func (o *Service) clone() Object     { c := *o; return &c }

// Hold keeps the current version of a service from starting until its dependencies are ready and its hooks have run (package order).
type Hold struct {
	// Serving is the version that runs meanwhile, or zero if there is none. It belongs to the service's PreviousSpec.
	Serving uint64 `json:",omitempty"`
	// Since is when the deploy began.
	Since time.Time
	// Done is the number of hooks that have succeeded, and Task the ID of the task that runs the next one, if any.
	Done int    `json:",omitempty"`
	Task string `json:",omitempty"`
	// Failed is set if a hook or a dependency has failed. The service's UpdateStatus has the reason.
	Failed bool `json:",omitempty"`
}

// Active returns the spec whose ports, networks and routes are in effect. While the current one is held, it is that of the version that serves.
func (o *Service) Active() *swarm.ServiceSpec {
	if o.Hold != nil && o.Hold.Serving != 0 && o.PreviousSpec != nil {
		return o.PreviousSpec
	}
	return &o.Spec
}

// MayRollBack reports whether failed tasks or failed requests roll an update of the service back.
func (o *Service) MayRollBack() bool {
	c := o.Spec.UpdateConfig
	return c != nil && c.FailureAction == swarm.UpdateFailureActionRollback || o.Spec.Labels[label.UpdateErrors] == label.ErrorsRollback
}

// OnErrors returns the value of label.UpdateErrors, or its default.
func (o *Service) OnErrors() string {
	if o.MayRollBack() {
		return cmp.Or(o.Spec.Labels[label.UpdateErrors], label.ErrorsRollback)
	}
	return cmp.Or(o.Spec.Labels[label.UpdateErrors], label.ErrorsWarn)
}

// PossibleSpecs returns the current spec of the service. It also returns the previous spec if that is still active, or if the
// service is being updated and a failure would restore it.
func (o *Service) PossibleSpecs() []*swarm.ServiceSpec {
	out := []*swarm.ServiceSpec{&o.Spec}
	u := o.UpdateStatus
	rollsBack := u != nil && u.State == swarm.UpdateStateUpdating && o.MayRollBack()
	if rollsBack && o.PreviousSpec != nil || o.Active() == o.PreviousSpec {
		out = append(out, o.PreviousSpec)
	}
	return out
}

// PossiblePorts returns the published ports that the allocator has assigned to the service, and those in its PossibleSpecs.
func (o *Service) PossiblePorts() []swarm.PortConfig {
	out := slices.Clone(o.Endpoint.Ports)
	for _, s := range o.PossibleSpecs() {
		if s.EndpointSpec != nil {
			out = append(out, s.EndpointSpec.Ports...)
		}
	}
	return out
}

// Sleep is the state of a service that nobody uses. Nodes hold its new connections, and ask for it to wake.
type Sleep struct {
	Since time.Time
	// Stopped is set once all nodes have confirmed that nothing is open. Until then the tasks run on. Afterwards each replica has a task
	// that is prepared, but not started.
	Stopped bool `json:",omitempty"`
}

// Asleep reports whether the service's tasks are not meant to run until somebody uses it.
func (o *Service) Asleep() bool { return o.Sleep != nil && o.Sleep.Stopped }

// Scaling explains the number of replicas of a service that follows its load. The number itself is in the spec.
type Scaling struct {
	// Decisions counts the leader's changes, which tells them from those of clients.
	Decisions uint64
	Reason    string `json:",omitempty"`
	// Limit says what keeps the service from growing although its load asks for that, or is "".
	Limit string `json:",omitempty"`
}

// ScaledSince reports whether the leader has decided on the replicas since an earlier version of the service.
func (o *Service) ScaledSince(old *Service) bool {
	return o.Scaling != nil && (old.Scaling == nil || o.Scaling.Decisions > old.Scaling.Decisions)
}

// Schedule is the state of a scheduled job.
type Schedule struct {
	// Since is the time of the last scheduled run that was started or skipped.
	Since time.Time
	// Skipped is the number of runs that were skipped since the schedule was set.
	Skipped uint64 `json:",omitempty"`
	// Fruitless counts the last periods that have ended without a success, and FruitlessSince is when the first of them began.
	Fruitless      uint64    `json:",omitempty"`
	FruitlessSince time.Time `json:",omitzero"`
}

// Spec is an immutable version of a service's task template. Tasks refer to it, so that 10,000
// tasks of a service do not store the template 10,000 times.
type Spec struct {
	swarm.Meta
	ServiceID string
	Number    uint64
	Template  swarm.TaskSpec
	// Hook is set if this is not a version of the service, but the template of a pre-start hook or a one-off command.
	Hook bool `json:",omitempty"`
	// Base is the first version from which this one differs only in the data of secrets and configs, or zero.
	Base uint64 `json:",omitempty"`
	// RegistryAuth is the encoded X-Registry-Auth header to pull the image with.
	RegistryAuth string `json:",omitempty"`
	// Digest is that of the image with which the first task has run, if the template names only a tag.
	Digest string `json:",omitempty"`
}

// SpecKey returns the key of a version of a service's task template.
func SpecKey(serviceID string, number uint64) string {
	return fmt.Sprintf("%s.%d", serviceID, number)
}

// Kind implements Object.
func (*Spec) Kind() Kind { return KindSpec }

// Key implements Object.
func (o *Spec) Key() string       { return SpecKey(o.ServiceID, o.Number) }
func (o *Spec) meta() *swarm.Meta { return &o.Meta }
func (o *Spec) clone() Object     { c := *o; return &c }

// BaseNumber returns the same number for versions of a service between which a task can be reloaded.
func (o *Spec) BaseNumber() uint64 { return cmp.Or(o.Base, o.Number) }
