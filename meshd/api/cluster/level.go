package cluster

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func showLevel(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	wire.Reply(w, http.StatusOK, Level(c))
	return nil
}

// Level returns the level of the cluster, and what keeps it from rising.
func Level(c member.Control) (out report.ClusterLevel) {
	c.Store().View(func(v *store.View) {
		out = report.ClusterLevel{
			Level: int(v.Level()), Supported: int(store.Capability), HeldBy: v.LevelHolder(), Obstacle: v.LevelObstacle(store.Capability),
		}
	})
	return out
}
