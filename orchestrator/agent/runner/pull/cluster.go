package pull

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Cluster connects a Puller to the nodes that have images.
type Cluster interface {
	// Call sends a request to a manager.
	Call(ctx context.Context, path string, in, out any) error
	// RoundTripper takes URLs whose host is the ID of a node.
	http.RoundTripper
}

// Images returns the engine's images.
func (p *Puller) Images() *transfer.Store { return p.fetcher.Store }

// KeepImage makes this node hold a copy of a pinned image.
func (p *Puller) KeepImage(ctx context.Context, image string) error {
	if _, err := p.ensureImage(ctx, image, agent.Task{}); err != nil {
		return err
	}
	return engine.Classify(p.Images().Keep(ctx, image))
}

// pinned reports whether an image has a name and a digest. Only such images travel between nodes.
func pinned(image string) bool {
	_, err := transfer.Alias(image)
	return err == nil
}

// ensureImage gets a pinned image if the engine lacks it, and returns the engine's name for it.
func (p *Puller) ensureImage(ctx context.Context, image string, t agent.Task) (string, error) {
	name, err := p.Images().Find(ctx, image)
	if errdefs.IsNotFound(err) {
		if err := p.refreshImage(ctx, image, t); err != nil {
			return "", err
		}
		name, err = p.Images().Find(ctx, image)
	}
	return name, engine.Classify(err)
}

// obtain makes one attempt to get an image, from where the managers say.
func (p *Puller) obtain(ctx context.Context, image, auth string, progress *pullProgress) error {
	pull := func(ctx context.Context) error {
		return p.cleaner.Pull(ctx, image, func() error { return p.pull(ctx, image, auth, progress) })
	}
	switch {
	case p.cfg.Cluster == nil:
		return p.pull(ctx, image, auth, progress)
	case !pinned(image):
		return pull(ctx)
	}
	progress.restart("waiting for a manager")
	err := sources.Client{Call: p.cfg.Cluster.Call}.Obtain(ctx, image, sources.Ways{
		Wait: progress.restart,
		Pull: func(ctx context.Context) error {
			progress.restart("")
			return pull(ctx)
		},
		Fetch: func(ctx context.Context, from protocol.ImageSource) error { return p.fetch(ctx, image, from, progress) },
	})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// fetch gets an image from another node.
func (p *Puller) fetch(ctx context.Context, image string, from protocol.ImageSource, progress *pullProgress) error {
	node := cmp.Or(from.Hostname, from.NodeID)
	var last images.Progress
	progress.restart("waiting for node " + node)
	return p.fetcher.Fetch(ctx, image, from, func(now images.Progress) {
		if now != last {
			last = now
			progress.restart(fmt.Sprintf("%s of %s from node %s", humanSize(now.Received), humanSize(now.Total), node))
		}
	})
}

func humanSize(bytes int64) string { return units.HumanSizeWithPrecision(float64(bytes), 3) }

// CleanImages removes unneeded images that meshd has fetched, until ctx ends. It needs Config.Cluster.
func (p *Puller) CleanImages(ctx context.Context) error {
	p.cleaner.Run(ctx)
	return nil
}
