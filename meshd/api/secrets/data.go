package secrets

import (
	"fmt"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/rotation"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// changed reports whether the spec of a payload has other content than its stored object.
func (h payloadHandlers) changed(p payload) bool {
	return !store.ContentOf(p.object).Equal(store.ContentOf(h.object(p)))
}

// save stores the changed spec of a payload. Other data becomes a new version.
func (h payloadHandlers) save(tx *store.Tx, p payload) error {
	if h.changed(p) {
		if err := spec.ValidateSecret(h.kind, h.maxSize, p.spec); err != nil {
			return err
		}
		if err := h.checkSize(h.all(tx.View), h.earlierSize(tx.View)+len(p.spec.Data)); err != nil {
			return err
		}
		if err := spec.CheckNewData(tx.View, p.object, p.spec.Data); err != nil {
			return err
		}
	}
	tx.UpdatePayload(h.object(p))
	return nil
}

// earlierSize returns the size of the earlier versions of all objects in bytes.
func (h payloadHandlers) earlierSize(v *store.View) (size int) {
	for _, c := range v.EarlierContents() {
		if o, _ := v.Payload(c.ObjectID); o != nil && string(o.Kind()) == h.kind {
			size += len(c.Data)
		}
	}
	return size
}

func sizeOf(all []payload) (size int) {
	for _, p := range all {
		size += len(p.spec.Data)
	}
	return size
}

// checkSize returns an error if the data of all objects has no room for size more bytes.
func (h payloadHandlers) checkSize(all []payload, size int) error {
	size += sizeOf(all)
	if size > limits.Data {
		return fault.New(http.StatusConflict, "the data of all %ss would have %d bytes; at most %d are allowed; remove some", h.kind, size, limits.Data)
	}
	return nil
}

// updateData changes the data of any secret or config. It updates the services before it responds, so that the client can wait for
// them. If this manager fails on the way, the leader updates the rest.
func (h payloadHandlers) updateData(r member.Request, want report.NewData) (out report.DataUpdate, _ error) {
	c := r.Control
	var p payload
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) (err error) {
		p, err = h.findOwn(tx, r.Request)
		if err != nil {
			return err
		}
		p.spec.Data = want.Data
		out = affectedBy(tx.Visible(), store.ContentOf(h.object(p)))
		if out.Changed = h.changed(p); !out.Changed {
			return nil
		}
		return h.save(tx, p)
	})
	if err != nil {
		return out, err
	}
	for _, id := range out.Services {
		err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error { return rotation.Roll(tx, id, p.id, time.Now().UTC()) })
		if err != nil {
			return out, fmt.Errorf("%s %s has the new data, but service %s was not updated yet: %w", h.kind, p.spec.Name, id, err)
		}
	}
	if stack := p.spec.Labels[store.StackLabel]; stack != "" && out.Changed {
		out.Warnings = append(out.Warnings, fmt.Sprintf("the next deploy of stack %s replaces this data with what its stack file names", stack))
	}
	return out, nil
}

// affectedBy returns the services whose tasks may have another version of a secret or config than next.
func affectedBy(v *store.View, next *store.Content) (out report.DataUpdate) {
	for _, s := range v.Services() {
		number, uses := store.FileVersionsOf(s.Spec.TaskTemplate)[next.ObjectID]
		if !uses {
			continue
		}
		u := s.UpdateStatus
		unfinished := u != nil && (u.State == swarm.UpdateStateUpdating || u.State == swarm.UpdateStatePaused)
		switch has := v.Content(next.ObjectID, number); {
		case has != nil && has.Equal(next) && !unfinished:
		case rotation.Follows(s):
			out.Services = append(out.Services, s.ID)
		default:
			out.Warnings = append(out.Warnings, "service "+s.Spec.Name+" does not run again; it gets the new data with its next update")
		}
	}
	return out
}
