package runner

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Cluster connects a Runner to the nodes that have images.
type Cluster interface {
	// Call sends a request to a manager.
	Call(ctx context.Context, path string, in, out any) error
	// RoundTripper takes URLs whose host is the ID of a node.
	http.RoundTripper
}

func (r *Runner) newFetcher() *images.Fetcher {
	store := transfer.New(transfer.Config{Engine: func() transfer.Engine { return r.engine() }, Dir: r.cfg.ImageDir, Room: checkRoom})
	return &images.Fetcher{Store: store, Transport: r.cfg.Cluster, Logger: r.log}
}

// Images returns the engine's images.
func (r *Runner) Images() *transfer.Store { return r.fetcher.Store }

// KeepImage makes this node hold a copy of a pinned image.
func (r *Runner) KeepImage(ctx context.Context, image string) error {
	if _, err := r.ensureImage(ctx, image, agent.Task{}); err != nil {
		return err
	}
	return convertError(r.Images().Keep(ctx, image))
}

// pinned reports whether an image has a name and a digest. Only such images travel between nodes.
func pinned(image string) bool {
	_, err := transfer.Alias(image)
	return err == nil
}

// ensureImage gets a pinned image if the engine lacks it, and returns the engine's name for it.
func (r *Runner) ensureImage(ctx context.Context, image string, t agent.Task) (string, error) {
	name, err := r.Images().Find(ctx, image)
	if errdefs.IsNotFound(err) {
		if err := r.refreshImage(ctx, image, t); err != nil {
			return "", err
		}
		name, err = r.Images().Find(ctx, image)
	}
	return name, convertError(err)
}

// obtain makes one attempt to get an image, from where the managers say.
func (r *Runner) obtain(ctx context.Context, image, auth string, progress *pullProgress) error {
	pull := func(ctx context.Context) error {
		return r.cleaner.Pull(ctx, image, func() error { return r.pull(ctx, image, auth, progress) })
	}
	switch {
	case r.cfg.Cluster == nil:
		return r.pull(ctx, image, auth, progress)
	case !pinned(image):
		return pull(ctx)
	}
	progress.restart("waiting for a manager")
	err := sources.Client{Call: r.cfg.Cluster.Call}.Obtain(ctx, image, sources.Ways{
		Wait: progress.restart,
		Pull: func(ctx context.Context) error {
			progress.restart("")
			return pull(ctx)
		},
		Fetch: func(ctx context.Context, from protocol.ImageSource) error { return r.fetch(ctx, image, from, progress) },
	})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// fetch gets an image from another node.
func (r *Runner) fetch(ctx context.Context, image string, from protocol.ImageSource, progress *pullProgress) error {
	node := cmp.Or(from.Hostname, from.NodeID)
	var last images.Progress
	progress.restart("waiting for node " + node)
	return r.fetcher.Fetch(ctx, image, from, func(p images.Progress) {
		if p != last {
			last = p
			progress.restart(fmt.Sprintf("%s of %s from node %s", humanSize(p.Received), humanSize(p.Total), node))
		}
	})
}

func humanSize(bytes int64) string { return units.HumanSizeWithPrecision(float64(bytes), 3) }
