package runner

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// createWithImage creates the container of a plan and pulls its image if necessary. As in
// Swarm, the registry is asked for the current image of a tag each time. An image with a digest
// never changes.
func (r *Runner) createWithImage(ctx context.Context, p plan, t agent.Task) (string, error) {
	image := p.Create.Config.Image
	if r.cfg.PreferOffline || hasDigest(image) {
		// Looking for the image first would add a round trip to each start.
		if id, err := r.createContainer(ctx, p); id != "" || !errdefs.IsNotFound(err) {
			return id, err
		}
		if pinned(image) {
			name, err := r.ensureImage(ctx, image, t)
			if err != nil {
				return "", err
			}
			p.Create.Config.Image = name
			return r.createContainer(ctx, p)
		}
		if r.hasImage(ctx, image) { // something else is missing, or another task has just pulled it
			return r.createContainer(ctx, p)
		}
	}
	if err := r.refreshImage(ctx, image, t); err != nil {
		return "", err
	}
	return r.createContainer(ctx, p)
}

// refreshImage pulls an image. If that fails and the engine has an image of this name, the task uses it with a warning, unless the registry
// has begun to send another one.
func (r *Runner) refreshImage(ctx context.Context, image string, t agent.Task) error {
	const warning = tasklife.LocalImage + ", which may be outdated: "
	if reason := r.outages.reason(image); reason != "" && r.hasImage(ctx, image) {
		t.Notify(warning + reason)
		return nil
	}
	err := r.pulls.do(ctx, image+"\x00"+t.RegistryAuth, t.Notify, func(ctx context.Context, progress *pullProgress) error {
		return r.obtain(ctx, image, t.RegistryAuth, progress)
	})
	switch early, isEarly := errors.AsType[noManifest](err); {
	case err == nil:
		return nil
	case errors.Is(err, sources.ErrNoSource):
		return &engineError{text: "cannot get image " + image + ": " + errorText(err), class: agent.ErrImage}
	case connectionFailed(err), versionRejected(err, errorText(err)):
		return convertError(err)
	case isEarly && (early.local || r.hasImage(ctx, image)):
		t.Notify(warning + errorText(err))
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
func (r *Runner) pull(ctx context.Context, image, auth string, progress *pullProgress) error {
	began := time.Now()
	err := r.pullRenewing(ctx, image, auth, progress)
	if err = cmp.Or(context.Cause(ctx), err); err == nil || progress.begun() {
		return err
	}
	took, local := time.Since(began), r.hasImage(ctx, image)
	if local && registries.Unreachable(err.Error(), took) && !r.mirrored(ctx, image) {
		r.outages.begin(ctx, image, errorText(err), r.unreachable)
	}
	return noManifest{err, local}
}

func (r *Runner) followPull(ctx context.Context, image, auth string, progress *pullProgress) error {
	stream, err := r.engine().ImagePull(ctx, image, client.ImagePullOptions{RegistryAuth: auth})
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

func (r *Runner) hasImage(ctx context.Context, image string) bool {
	_, err := r.engine().ImageInspect(ctx, image)
	return err == nil
}

// pullError returns the error for an image that cannot be pulled. Unless the registry has
// rejected the request, it is a temporary error of the class agent.ErrImage.
func pullError(image, auth string, err error) error {
	reason, class := errorText(err), agent.ErrImage
	switch {
	case errors.As(err, &helperError{}):
	case accessDenied(err):
		if auth == "" {
			reason += " (--with-registry-auth passes credentials on)"
		}
		return &engineError{text: "access denied to image " + image + ": " + reason, class: errdefs.ErrPermissionDenied}
	case imageMissing(err):
		return &engineError{text: "No such image: " + image + ": " + reason, class: errdefs.ErrNotFound}
	case errdefs.IsInvalidArgument(err), errors.Is(err, agent.ErrStalled):
		class = err
	case errors.As(err, &noManifest{}):
		class = agent.ErrRegistry
	}
	return &engineError{text: "cannot pull image " + image + ": " + reason, class: class}
}
