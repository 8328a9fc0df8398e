package runner

import (
	"context"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// dataWatch adds the digest of a container's image to the findings about its data.
type dataWatch struct {
	*storage.Watch
	// These are those of agent.Findings.
	digest string
	pulled bool
}

// WatchData implements agent.Keepers.
func (r *Runner) WatchData(ctx context.Context, id string) (agent.DataWatch, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.Timeout)
	defer cancel()
	res, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, engine.Classify(err)
	}
	c := res.Container
	w := dataWatch{Watch: r.storage.NewWatch(c)}
	if name := sources.Parse(c.Config.Image); name.Tag != "" && name.Digest == "" {
		found, _ := r.engine.API().ImageInspect(ctx, c.Image) // the next task tries again
		for _, ref := range found.RepoDigests {
			// containerd's image store lists the ID as a digest for each image, also for one that was built here.
			if n := sources.Parse(ref); n.Repository == name.Repository && (n.Digest != found.ID || !r.cfg.PreferOffline) {
				w.digest, w.pulled = n.Digest, n.Digest != found.ID
			}
		}
	}
	return w, nil
}

// Look implements agent.DataWatch.
func (w dataWatch) Look(ctx context.Context, t protocol.Assignment) (agent.Findings, error) {
	found, err := w.Watch.Look(ctx, t)
	found.Digest, found.Pulled = w.digest, w.pulled
	return found, err
}

// imageCache has the images that are named by a digest. It spares most starts a request to the engine.
type imageCache struct {
	mu     sync.Mutex
	images map[string]image.InspectResponse
}

// maxCachedImages limits an imageCache.
const maxCachedImages = 256

// inspect returns the ID and the configuration of an image.
func (c *imageCache) inspect(ctx context.Context, e *engine.Client, ref string) (image.InspectResponse, error) {
	c.mu.Lock()
	found, known := c.images[ref]
	c.mu.Unlock()
	if known {
		return found, nil
	}
	res, err := e.API().ImageInspect(ctx, ref)
	found = image.InspectResponse{ID: res.ID, Config: res.Config}
	if err != nil || !strings.Contains(ref, "sha256:") {
		return found, engine.Classify(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.images == nil || len(c.images) >= maxCachedImages {
		c.images = map[string]image.InspectResponse{}
	}
	c.images[ref] = found
	return found, nil
}
