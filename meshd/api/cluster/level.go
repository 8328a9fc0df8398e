package cluster

import (
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func getLevel(r member.Request, _ endpoint.None) (report.ClusterLevel, error) {
	return Level(r.Control), nil
}

// Level returns the level of the cluster, and what keeps it from rising.
func Level(c member.Control) (out report.ClusterLevel) {
	c.Store().View(func(v *store.View) {
		out = report.ClusterLevel{
			Level: int(v.Level()), Supported: int(store.Capability), HeldBy: v.LevelHolder(), Obstacle: v.LevelBlocker(store.Capability),
		}
	})
	return out
}
