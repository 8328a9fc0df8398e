package report

// Remains is what is still on a node.
type Remains struct {
	Hostname string
	// Drained is set if the availability of the node is drain.
	Drained bool
	Items   []Remnant
}

// The kinds of remnants.
const (
	RemnantTask      = "task"
	RemnantContainer = "container"
	RemnantVolume    = "volume"
	RemnantAddress   = "address"
	// RemnantBind is a path of the node that a service mounts, and RemnantAnonymous a volume without a name. Both count as Spare.
	RemnantBind      = "bind"
	RemnantAnonymous = "anonymous"
	// RemnantUnknown stands for those that could not be listed.
	RemnantUnknown = "unknown"
)

// Remnant is a task, a container, a volume, a mount or a floating address on a node.
type Remnant struct {
	Kind, Name, Reason string
	// Leaving is set if it goes without the user's help. Spare is set if no replica of a service needs it.
	Leaving, Spare bool
	// Resting is set for the volume of a member that is meant to stop in a drain, if a majority of its service runs on other nodes.
	Resting bool `json:",omitempty"`
}

// IsNeeded reports whether the cluster loses something if the node is switched off.
func (r Remnant) IsNeeded() bool { return !r.Spare && !r.Resting }

// DrainPlan names the tasks of a node by what a drain would do to them.
type DrainPlan struct {
	// Move go to other nodes. Stop get no replacement for now, and Stay go on running, such as for data that cannot move.
	Move, Stop, Stay []string
}
