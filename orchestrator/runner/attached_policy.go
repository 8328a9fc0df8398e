package runner

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/orchestrator/access"
	"github.com/meshd/meshd/orchestrator/label"
)

// policyLabels returns the labels of a container about network policy. The engine adds those of the image, which must not grant itself
// anything. So a label that may be the image's gets its strictest value.
func (r *Runner) policyLabels(ctx context.Context, c container.Summary) (map[string]string, error) {
	labels := label.OfPolicy(c.Labels)
	if len(labels) == 0 {
		return nil, nil
	}
	image, err := r.engine().ImageInspect(ctx, c.ImageID)
	if err != nil && !errdefs.IsNotFound(err) {
		return nil, convertError(err)
	}
	for l, value := range labels {
		switch {
		case image.Config != nil && image.Config.Labels[l] != value:
		case l != label.Policy:
			labels[l] = "none"
		case value != access.Deny.String():
			delete(labels, l)
		}
	}
	return labels, nil
}
