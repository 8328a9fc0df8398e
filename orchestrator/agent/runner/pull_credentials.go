package runner

import (
	"context"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/images/registries"
)

// helperError is the failure of a credential helper. It may be temporary, whatever its text says.
type helperError struct{ error }

// pullRenewing pulls an image. If the registry rejects that, it tries again with credentials from a manager's helper. Some registries
// hide private images as missing.
func (r *Runner) pullRenewing(ctx context.Context, image, auth string, progress *pullProgress) error {
	err := r.followPull(ctx, image, auth, progress)
	if err == nil || r.cfg.Cluster == nil || !accessDenied(err) && !imageMissing(err) {
		return err
	}
	switch fresh, failure := credentials.Ask(ctx, r.cfg.Cluster.Call, image); {
	case failure != nil:
		return helperError{failure}
	case fresh == "":
		return err
	default:
		return r.followPull(ctx, image, fresh, progress)
	}
}

func accessDenied(err error) bool {
	return errdefs.IsUnauthorized(err) || errdefs.IsPermissionDenied(err) || registries.Denied(errorText(err))
}

func imageMissing(err error) bool {
	return errdefs.IsNotFound(err) || registries.Missing(errorText(err))
}
