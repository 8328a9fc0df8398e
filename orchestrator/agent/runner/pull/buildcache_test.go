package pull

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/moby/moby/client"
)

// buildCache is the part of an engine that has a build cache.
type buildCache struct {
	api  string
	size int64
}

func (b *buildCache) Ping(context.Context, client.PingOptions) (client.PingResult, error) {
	return client.PingResult{APIVersion: b.api}, nil
}

func (b *buildCache) BuildCachePrune(_ context.Context, o client.BuildCachePruneOptions) (client.BuildCachePruneResult, error) {
	b.size = min(b.size, o.ReservedSpace)
	return client.BuildCachePruneResult{}, nil
}

func TestBuildCacheIsLimited(t *testing.T) {
	for _, tt := range []struct {
		api, config     string
		tightDisk, want int64
	}{
		{"1.41", "", 1000, 50},
		{"1.49", `{"builder": {"gc": {"defaultKeepStorage": "1GB"}}}`, 1000, 50}, // without effect in the engine
		{"1.41", "", 0, 900},
		{"1.50", "", 1000, 900},
		{"1.41", `{"builder": {"gc": {"enabled": true}}}`, 1000, 900},
		{"1.41", `{"builder": {"gc": {"enabled": false}}}`, 1000, 900},
	} {
		e := &oneImage{buildCache: buildCache{tt.api, 900}}
		cfg := e.config(t)
		cfg.TightDisk, cfg.EngineConfig = func() int64 { return tt.tightDisk }, filepath.Join(t.TempDir(), "daemon.json")
		os.WriteFile(cfg.EngineConfig, []byte(tt.config), 0o600)
		if runFor(t, cfg, intervalWhenTight+time.Second); e.size != tt.want {
			t.Errorf("%+v: the cache has %d bytes", tt, e.size)
		}
	}
}
