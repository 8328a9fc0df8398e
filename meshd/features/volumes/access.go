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

// Owns reports whether the user may read and replace the data of a volume. Nodes and the target also have volumes that the store lacks.
func Owns(ctx context.Context, c member.Control, name string) bool {
	u, stack := access.UserOf(ctx), ""
	c.Store().View(func(v *store.View) { stack = owner.OfVolume(v, name) })
	return !u.Restricted() || stack != "" && u.Covers(stack)
}

// CheckOwner returns an error unless the user owns a volume. It does not reveal whether the volume exists.
func CheckOwner(ctx context.Context, c member.Control, name string) error {
	if !Owns(ctx, c, name) {
		return fault.New(http.StatusNotFound, `volume %.255s not found in your stacks; "meshctl volume ls --all-nodes" lists them`, name)
	}
	return nil
}

// MayFill returns an error unless the user owns a volume, or may create it.
func MayFill(ctx context.Context, c member.Control, name string) error {
	if Owns(ctx, c, name) {
		return nil
	}
	return lookup.View(c.Store(), func(v *store.View) error {
		_, err := owner.ForNewVolume(v, access.UserOf(ctx).Stacks, name)
		return err
	})
}

// onThisNode returns a handler that lets a restricted user's request for a volume of its stacks pass to the engine.
func (h handlers) onThisNode(next wire.Handler) wire.Handler {
	restricted := member.Streaming(h.node, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		err := lookup.View(c.Store(), func(v *store.View) error {
			return scope.Volume(v, access.UserOf(r.Context()), r.PathValue("id"), h.node.Status().NodeID, r.Method == http.MethodDelete)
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
