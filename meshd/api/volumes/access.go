package volumes

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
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
			return fault.New(http.StatusNotFound, `volume %.255s not found in your stacks; "meshctl volume ls --all-nodes" lists them`, name)
		}
		return next(w, r, c)
	})
}

// mayFill returns an error unless the user owns a volume, or may create it.
func mayFill(ctx context.Context, c member.Control, name string) error {
	if owns(ctx, c, name) {
		return nil
	}
	return lookup.View(c.Store(), func(v *store.View) error {
		_, err := owner.ForNewVolume(v, access.UserOf(ctx).Stacks, name)
		return err
	})
}

// onThisNode returns a handler that lets a restricted user's request for a volume of its stacks pass to the engine.
func (h Handlers) onThisNode(next wire.Handler) wire.Handler {
	restricted := member.Streaming(h.Node, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		err := lookup.View(c.Store(), func(v *store.View) error {
			return scope.Volume(v, access.UserOf(r.Context()), r.PathValue("id"), h.Node.Status().NodeID, r.Method == http.MethodDelete)
		})
		if err != nil {
			return err
		}
		return next(w, engine.Vetted(r))
	})
	return func(w http.ResponseWriter, r *http.Request) error {
		if access.UserOf(r.Context()).Restricted() {
			return restricted(w, r)
		}
		return next(w, r)
	}
}
