package runner

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
)

// policyLabels returns the labels of a container about network policy. Those of its image grant nothing.
func (r *Runner) policyLabels(ctx context.Context, c container.Summary) (map[string]string, error) {
	labels := label.OfPolicy(c.Labels)
	if len(labels) == 0 {
		return nil, nil
	}
	image, err := r.engine().ImageInspect(ctx, c.ImageID)
	if err != nil && !errdefs.IsNotFound(err) {
		return nil, convertError(err)
	}
	if image.Config == nil { // the image is gone, so any label may be from there
		return netpolicy.ContainerLabels(labels, labels), nil
	}
	return netpolicy.ContainerLabels(labels, image.Config.Labels), nil
}
