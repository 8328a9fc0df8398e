package doctor

// Values of label.HoldLevel. Any other value counts as HeldByAdministrator.
const (
	HeldByAdministrator = "administrator"
	// HeldByUpgrade is released by "meshctl node upgrade" when all nodes are upgraded.
	HeldByUpgrade = "upgrade"
)

// ClusterLevel describes the level of a cluster, which decides what its managers may store.
type ClusterLevel struct {
	Level int
	// Supported is the highest level of the manager that answers.
	Supported int
	// HeldBy is the value of label.HoldLevel. It is empty if the level may rise.
	HeldBy string `json:",omitempty"`
	// Obstacle is what the administrator has to do so that the level rises to Supported. It is empty if nothing is needed.
	Obstacle string `json:",omitempty"`
}

// Finding reports a level that is held or cannot rise. A hold of the administrator is no problem.
func (l ClusterLevel) Finding() Finding {
	const check, release = "level", `"meshctl swarm level --release" lets it rise`
	switch {
	case l.HeldBy == HeldByUpgrade:
		return problem(check, `finish it with "meshctl node upgrade"; or `+release, "the swarm is held at level %d by an upgrade that is not finished", l.Level)
	case l.HeldBy != "":
		f := passed(check, "the swarm is held at level %d", l.Level)
		f.Advice = release
		return f
	case l.Obstacle != "":
		return problem(check, l.Obstacle, "the swarm is at level %d and cannot rise to %d", l.Level, l.Supported)
	}
	return passed(check, "the swarm is at level %d", l.Level)
}
