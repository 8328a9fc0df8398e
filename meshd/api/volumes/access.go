package volumes

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
)

// owns reports whether the user may read and replace the data of a volume. Nodes and the target also have volumes that the store lacks.
func owns(ctx context.Context, c member.Control, name string) bool {
	u, stack := access.UserOf(ctx), ""
	c.Store().View(func(v *store.View) { stack = owner.OfVolume(v, name) })
	return !u.Restricted() || stack != "" && u.Covers(stack)
}

// owning returns a handler that calls next if the user owns the volume in the path.
func (h Handlers) owning(next member.ManagerHandler) wire.Handler {
	return member.Streaming(h.Node, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		if name := r.PathValue("id"); !owns(r.Context(), c, name) {
			return fault.New(http.StatusNotFound, "volume %.255s not found in your stacks: deploy a service that mounts it, or ask an admin", name)
		}
		return next(w, r, c)
	})
}
