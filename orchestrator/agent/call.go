package agent

import (
	"context"

	"github.com/containerd/errdefs"
)

var errNoManager = errdefs.ErrUnavailable.WithMessage("this node is not connected to a manager")

// Call sends a request to the manager of the current session.
func (a *Agent) Call(ctx context.Context, path string, in, out any) error {
	addr := a.managers.current()
	if addr == "" {
		return errNoManager
	}
	return a.cfg.Client.Call(ctx, addr, path, in, out)
}
