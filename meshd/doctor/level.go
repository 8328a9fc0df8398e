package doctor

import "github.com/meshd/meshd/meshd/report"

// ClusterLevel reports a level that is held or cannot rise. A hold of the administrator is no problem.
func ClusterLevel(l report.ClusterLevel) Finding {
	const check, release = "level", `"meshctl swarm level --release" lets it rise`
	switch {
	case l.HeldBy == report.HeldByUpgrade:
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
