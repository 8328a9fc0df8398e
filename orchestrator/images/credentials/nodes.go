package credentials

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Path is the route of the control port at which nodes get credentials.
const Path = "/v1/credentials"

type request struct{ Image string }

type reply struct {
	Auth string `json:",omitempty"`
	// Failure is the error of the helper.
	Failure string `json:",omitempty"`
}

// Ask returns a manager's result of Helpers.Get for the image of one of this node's tasks. It returns "" if the manager is of an earlier
// version or refuses, since the registry's error says more then.
func Ask(ctx context.Context, call func(ctx context.Context, path string, in, out any) error, image string) (string, error) {
	var r reply
	if err := call(ctx, Path, request{image}, &r); errdefs.IsUnavailable(err) || errdefs.IsDeadlineExceeded(err) {
		return "", fmt.Errorf("the registry rejects the request, and no manager can be asked for credentials: %w", err)
	}
	if r.Failure != "" {
		return "", errors.New(r.Failure)
	}
	return r.Auth, nil
}

// Handler returns the handler of Path. A node gets credentials only while it has a task with the image that has not ended.
func (h *Helpers) Handler(s *store.Store) http.HandlerFunc {
	return rpc.Handler(func(ctx context.Context, req request) (out reply, err error) {
		s.View(func(v *store.View) { err = permit(v, rpc.Peer(ctx).NodeID, req.Image) })
		if err != nil {
			return out, err
		}
		if out.Auth, err = h.Get(ctx, req.Image); err != nil {
			out.Failure = err.Error()
		}
		return out, nil
	})
}

func permit(v *store.View, node, image string) error {
	for t := range v.EachTaskOnNode(node) {
		if !tasklife.Placed(t) || tasklife.Ended(t) || !tasklife.Wanted(t) {
			continue
		}
		if s := v.Spec(t.ServiceID, t.SpecVersion); s != nil && s.Template.ContainerSpec != nil && s.Template.ContainerSpec.Image == image {
			return nil
		}
	}
	return rpc.Errorf(errdefs.ErrPermissionDenied, "node %s has no task with this image", node)
}
