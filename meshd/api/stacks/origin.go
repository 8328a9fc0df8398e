package stacks

import (
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxOrigin limits the bytes of a stack's name and origin.
const maxOrigin = 1024

func origin(r member.Request, _ endpoint.None) (out report.Origin, _ error) {
	r.Control.Store().View(func(v *store.View) {
		name := r.ID()
		its := func(c *store.Volume) bool { return strings.HasPrefix(c.Name, name+"_") }
		if o := v.Origin(name); o != nil && (len(v.ServicesOf(name)) > 0 || slices.ContainsFunc(v.Volumes(), its)) {
			out.Directory = o.Directory
		}
	})
	if out.Directory == "" {
		return out, errdefs.ErrNotFound.WithMessage("the origin of the stack is unknown")
	}
	return out, nil
}

func setOrigin(r member.Request, in report.Origin) (report.Origin, error) {
	next := store.Origin{Stack: r.ID(), Directory: in.Directory}
	if next.Directory == "" || len(next.Stack)+len(next.Directory) > maxOrigin {
		return in, fault.Invalid("the origin of a stack must have 1 to %d bytes, together with its name", maxOrigin)
	}
	return in, store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		switch old := tx.Origin(next.Stack); {
		case old == nil:
			tx.Create(new(next))
		case old.Directory != next.Directory:
			next.Meta = old.Meta
			tx.Update(new(next))
		}
		return nil
	})
}
