// Package pull pulls the images of tasks from registries or from other nodes, and removes them when no service needs
// them.
//
// [Puller.WithImage] makes an image available. Tasks that need the same image share one pull. A pull is canceled when
// it stalls, or when no task waits for it.
//
// [Puller.CleanImages] removes only the image names that meshd has added, which are the aliases of package transfer and
// the names that meshd has pulled. It never uses force. The engine deletes an image together with its last name, and
// refuses to do so while a container uses the image. CleanImages also limits the build cache, unless the engine does
// that itself.
package pull

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/nodeinfo"
	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Puller gets images into the engine.
type Puller struct {
	engine *engine.Client
	cfg    Config
	pulls  pulls
	// fetcher gets images from other nodes.
	fetcher *images.Fetcher
	// outages has the registries that tasks do not wait for.
	outages outages
	// cleaner is nil without a cluster, which alone knows what is needed.
	cleaner *cleaner
}

// Config configures a Puller. runner.Config explains the fields.
type Config struct {
	ImageDir      string
	Cluster       Cluster
	PreferOffline bool
}

// New returns a Puller.
func New(e *engine.Client, info *nodeinfo.Describer, cfg Config, log *slog.Logger) *Puller {
	store := transfer.New(transfer.Config{Engine: func() transfer.Engine { return e.API() }, Dir: cfg.ImageDir, Room: nodeinfo.CheckRoom})
	p := &Puller{cfg: cfg, engine: e, fetcher: &images.Fetcher{Store: store, Transport: cfg.Cluster, Logger: log}}
	p.pulls.running = map[string]*sharedPull{}
	if cfg.Cluster != nil {
		p.cleaner = newCleaner(cleanerConfig{
			Engine: func() cleanerEngine { return e.API() }, Needed: sources.Client{Call: cfg.Cluster.Call}.Needed,
			TightDisk: info.TightDisk, EngineConfig: "/etc/docker/daemon.json", File: cfg.ImageDir + "-pulled", Log: log,
		})
	}
	return p
}

// Close stops probing unreachable registries.
func (p *Puller) Close() { p.outages.close() }

// WithImage calls create with the engine's name for an image, which it pulls if necessary. create returns the ID of a container. As in
// Swarm, the registry is asked for the current image of a tag each time. An image with a digest never changes.
func (p *Puller) WithImage(ctx context.Context, image string, t agent.Task, create func(image string) (string, error)) (string, error) {
	if p.cfg.PreferOffline || hasDigest(image) {
		// Looking for the image first would add a round trip to each start.
		if id, err := create(image); id != "" || !errdefs.IsNotFound(err) {
			return id, err
		}
		if pinned(image) {
			name, err := p.ensureImage(ctx, image, t)
			if err != nil {
				return "", err
			}
			return create(name)
		}
		if p.hasImage(ctx, image) { // something else is missing, or another task has just pulled it
			return create(image)
		}
	}
	if err := p.refreshImage(ctx, image, t); err != nil {
		return "", err
	}
	return create(image)
}

// refreshImage pulls an image. If that fails and the engine has an image of this name, the task uses it with a warning, unless the registry
// has begun to send another one.
func (p *Puller) refreshImage(ctx context.Context, image string, t agent.Task) error {
	const warning = tasklife.LocalImage + ", which may be outdated: "
	if reason := p.outages.reason(image); reason != "" && p.hasImage(ctx, image) {
		t.Notify(reasons.LocalImage, warning+reason)
		return nil
	}
	show := func(text string) { t.Notify(reasons.Pulling, text) }
	err := p.pulls.do(ctx, image+"\x00"+t.RegistryAuth, show, func(ctx context.Context, progress *pullProgress) error {
		return p.obtain(ctx, image, t.RegistryAuth, progress)
	})
	switch early, isEarly := errors.AsType[noManifest](err); {
	case err == nil:
		return nil
	case errors.Is(err, sources.ErrNoSource):
		return engine.NewError("cannot get image "+image+": "+engine.ErrorText(err), agent.ErrImage)
	case engine.Unreachable(err):
		return engine.Classify(err)
	case isEarly && (early.local || p.hasImage(ctx, image)):
		t.Notify(reasons.LocalImage, warning+engine.ErrorText(err))
		return nil
	}
	return cmp.Or(ctx.Err(), pullError(image, t.RegistryAuth, err))
}

// noManifest is an error that occurred before the engine knew the layers of the image.
type noManifest struct {
	error
	// local is set if the engine was found to have an image of that name. The tasks that share a pull then need not ask.
	local bool
}

func (e noManifest) Unwrap() error { return e.error }

// pull makes one attempt to pull an image.
func (p *Puller) pull(ctx context.Context, image, auth string, progress *pullProgress) error {
	began := time.Now()
	err := p.pullRenewing(ctx, image, auth, progress)
	if err = cmp.Or(context.Cause(ctx), err); err == nil || progress.begun() {
		return err
	}
	took, local := time.Since(began), p.hasImage(ctx, image)
	if local && registries.Unreachable(err.Error(), took) && !p.mirrored(ctx, image) {
		p.outages.begin(ctx, image, engine.ErrorText(err), p.unreachable)
	}
	return noManifest{err, local}
}

func (p *Puller) followPull(ctx context.Context, image, auth string, progress *pullProgress) error {
	stream, err := p.engine.API().ImagePull(ctx, image, client.ImagePullOptions{RegistryAuth: auth})
	if err != nil {
		return err
	}
	for m, err := range stream.JSONMessages(ctx) {
		if err != nil {
			return err
		}
		if m.Error != nil {
			return m.Error
		}
		progress.record(m)
	}
	return nil
}

// hasDigest reports whether an image is identified by a digest.
func hasDigest(image string) bool {
	ref, err := reference.ParseAnyReference(image)
	_, digested := ref.(reference.Digested)
	return err == nil && digested
}

func (p *Puller) hasImage(ctx context.Context, image string) bool {
	_, err := p.engine.API().ImageInspect(ctx, image)
	return err == nil
}

// pullError returns the error for an image that cannot be pulled. Unless the registry has
// rejected the request, it is a temporary error of the class agent.ErrImage.
func pullError(image, auth string, err error) error {
	reason, class := engine.ErrorText(err), agent.ErrImage
	switch {
	case errors.As(err, &helperError{}):
	case accessDenied(err):
		if auth == "" {
			reason += " (--with-registry-auth passes credentials on)"
		}
		return engine.NewError("access denied to image "+image+": "+reason, errdefs.ErrPermissionDenied)
	case imageMissing(err):
		return engine.NewError("No such image: "+image+": "+reason, errdefs.ErrNotFound)
	case errdefs.IsInvalidArgument(err), errors.Is(err, agent.ErrStalled):
		class = err
	case errors.As(err, &noManifest{}):
		class = agent.ErrRegistry
	}
	return engine.NewError("cannot pull image "+image+": "+reason, class)
}

// helperError is the failure of a credential helper. It may be temporary, whatever its text says.
type helperError struct{ error }

// pullRenewing pulls an image. If the registry rejects that, it tries again with credentials from a manager's helper. Some registries
// hide private images as missing.
func (p *Puller) pullRenewing(ctx context.Context, image, auth string, progress *pullProgress) error {
	err := p.followPull(ctx, image, auth, progress)
	if err == nil || p.cfg.Cluster == nil || !accessDenied(err) && !imageMissing(err) {
		return err
	}
	switch fresh, failure := credentials.Ask(ctx, p.cfg.Cluster.Call, image); {
	case failure != nil:
		return helperError{failure}
	case fresh == "":
		return err
	default:
		return p.followPull(ctx, image, fresh, progress)
	}
}

func accessDenied(err error) bool {
	return errdefs.IsUnauthorized(err) || errdefs.IsPermissionDenied(err) || registries.Denied(engine.ErrorText(err))
}

func imageMissing(err error) bool {
	return errdefs.IsNotFound(err) || registries.Missing(engine.ErrorText(err))
}
