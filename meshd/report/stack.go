package report

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// DraftsPath is followed by the ID of a draft, and then by a path of Docker's API, by "plan" or by "commit".
const DraftsPath = "/mesh/drafts/"

// DraftRequest asks for a new draft.
type DraftRequest struct {
	// Name is that of the stack.
	Name string
	// Unsent names services that are in the client's file, but not in this deploy. The others may share data with them.
	Unsent []string `json:",omitempty"`
	// Replaced names networks of the manager's engine that a take-over removes first. Such a draft is only for a dry run.
	Replaced []string `json:",omitempty"`
}

// Origin says where the files of a stack come from. Directory is that of store.Origin, or "" if that is unknown.
type Origin struct{ Directory string }

// Draft names a copy of the cluster's state, on which a client prepares a deploy.
type Draft struct{ ID string }

// Commit is the result of storing a draft.
type Commit struct {
	// NewData names the secrets and configs whose data has changed, such as "secret shop_key".
	NewData []string `json:",omitempty"`
	// Warnings are those that need the whole stack.
	Warnings []string `json:",omitempty"`
}

// Deploy is an entry in the history of a stack. See store.Deploy for the fields.
type Deploy struct {
	Number     uint64
	Time       time.Time
	Author     string
	Restores   uint64
	Open       bool
	Incomplete bool
	Unfinished bool
	Changed    []string
	// Result is empty if no leader has judged the deploy.
	Result, Why string   `json:",omitempty"`
	Awaits      []string `json:",omitempty"`
	// ChangedBefore names what was changed outside of a deploy between the previous one and this one. ChangedSince names what was changed
	// after it, and is set only for the newest deploy.
	ChangedBefore, ChangedSince []string `json:",omitempty"`
	// Images has the image of each service, by name.
	Images map[string]string
	// Diff is what the deploy has changed. It is set for the number in the parameter diff, unless the previous deploy has left the history.
	Diff *Plan `json:",omitempty"`
}

// RollbackRequest asks to return a stack to a deploy. Number zero is the one before the last.
type RollbackRequest struct {
	Number uint64
	DryRun bool
}

// Rollback is the result of a RollbackRequest.
type Rollback struct {
	Number uint64
	// Plan has tasks only for a dry run.
	Plan Plan
	// Services are those to wait for, as they were stored.
	Services []swarm.Service
}

// Plan is what a deploy would do.
type Plan struct {
	Objects  []ObjectPlan
	Warnings []string
}

// Actions of an ObjectPlan.
const (
	Create = "create"
	Update = "update"
	Remove = "remove"
	// Keep is for a service that stays as it is, but about whose tasks there is something to say.
	Keep = "keep"
)

// Changes reports whether the deploy would change anything.
func (p Plan) Changes() bool {
	return slices.ContainsFunc(p.Objects, func(o ObjectPlan) bool { return o.Action != Keep })
}

// ObjectPlan is what happens to a network, secret, config or service.
type ObjectPlan struct {
	Action, Kind, Name string
	Fields             []FieldChange `json:",omitempty"`
	// Replaced, Reloaded and Stopped name tasks and their nodes. Started is the number of additional tasks.
	Replaced []string `json:",omitempty"`
	Reloaded []string `json:",omitempty"`
	Stopped  []string `json:",omitempty"`
	Started  int      `json:",omitempty"`
	// Unplaced counts the tasks that get no node or no address, by reason.
	Unplaced map[string]int `json:",omitempty"`
	Notes    []string       `json:",omitempty"`
}

// FieldChange is a changed setting. Old is empty if it is added, and New if it is removed.
type FieldChange struct{ Name, Old, New string }

// StackCheck asks what a deploy lacks. allow.Intent describes the fields.
type StackCheck struct {
	Services []swarm.ServiceSpec
	Builds   []string `json:",omitempty"`
	Refused  string   `json:",omitempty"`
	Prune    bool     `json:",omitempty"`
}

// StackChecked is the response to a StackCheck. Refusal is empty if the deploy may pass.
type StackChecked struct{ Refusal string }
