package pull

import (
	"context"
	"encoding/json"
	"os"

	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"
)

const (
	// buildCacheShare lets the build cache keep a twentieth of a disk that is filling up.
	buildCacheShare = 20
	// collectingAPI is the API version of cleanerEngine 28.2, the first that limits its build cache by default.
	collectingAPI = "1.50"
)

// pruneBuildCache shrinks the build cache to keep bytes, unless the engine or its administrator takes care of that. The engine spares
// what a build or an image uses.
func (c *cleaner) pruneBuildCache(ctx context.Context, keep int64) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	engine := c.cfg.Engine()
	ping, err := engine.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true}) // the name of the limit depends on the version
	if err != nil || !versions.LessThan(ping.APIVersion, collectingAPI) || configuresGC(c.cfg.EngineConfig) {
		return
	}
	switch res, err := engine.BuildCachePrune(ctx, client.BuildCachePruneOptions{ReservedSpace: keep}); {
	case err != nil:
		c.cfg.Log.Warn("cannot prune build cache", "error", err)
	case res.Report.SpaceReclaimed > 0:
		c.cfg.Log.Info("build cache pruned", "bytes", res.Report.SpaceReclaimed)
	}
}

// configuresGC reports whether a daemon.json turns the garbage collection of the build cache on or off.
func configuresGC(path string) bool {
	var config struct {
		Builder struct{ GC struct{ Enabled *bool } }
	}
	data, err := os.ReadFile(path)
	return err == nil && json.Unmarshal(data, &config) == nil && config.Builder.GC.Enabled != nil
}
