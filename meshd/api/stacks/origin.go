package stacks

import (
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxOrigin limits the bytes of a stack's name and origin.
const maxOrigin = 1024

// origin returns where a stack comes from, as long as it has a service or a volume.
func origin(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out report.Origin
	c.Store().View(func(v *store.View) {
		name := r.PathValue("id")
		its := func(c *store.Volume) bool { return strings.HasPrefix(c.Name, name+"_") }
		if o := v.Origin(name); o != nil && (len(v.ServicesOf(name)) > 0 || slices.ContainsFunc(v.Volumes(), its)) {
			out.Directory = o.Directory
		}
	})
	if out.Directory == "" {
		return errdefs.ErrNotFound.WithMessage("the origin of the stack is unknown")
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}

// setOrigin records where a stack comes from. Below level 5, it does nothing.
func setOrigin(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var in report.Origin
	if err := wire.DecodeBody(w, r, &in); err != nil {
		return err
	}
	next := store.Origin{Stack: r.PathValue("id"), Directory: in.Directory}
	if next.Directory == "" || len(next.Stack)+len(next.Directory) > maxOrigin {
		return fault.Invalid("the origin of a stack must have 1 to %d bytes, together with its name", maxOrigin)
	}
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		switch old := tx.Origin(next.Stack); {
		case tx.Level() < store.Capability:
		case old == nil:
			tx.Create(new(next))
		case old.Directory != next.Directory:
			next.Meta = old.Meta
			tx.Update(new(next))
		}
		return nil
	})
	if err == nil {
		wire.Reply(w, http.StatusOK, in)
	}
	return err
}
