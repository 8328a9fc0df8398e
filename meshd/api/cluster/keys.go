package cluster

import (
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/store"
)

// minKeyLife is the minimum lifetime of WireGuard keys. A rotation must end before the next one starts.
const minKeyLife = time.Minute

// rotateKeys starts a rotation of the WireGuard keys of all nodes. With the query parameter "every", it sets the lifetime of
// the keys instead.
func rotateKeys(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var life time.Duration
	if every := r.URL.Query().Get("every"); every != "" {
		var err error
		if life, err = time.ParseDuration(every); err != nil || life < minKeyLife {
			return fault.Invalid("invalid value for every: %q is not a duration of at least %v, such as 12h", every, minKeyLife)
		}
	}
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		old := tx.Cluster()
		if old == nil {
			return store.ErrSequence
		}
		next := *old
		if life != 0 {
			next.KeyLife = life
		} else if err := admission.RotateKeys(&next, tx.Nodes(), time.Now()); err != nil {
			return err
		}
		tx.Update(&next)
		return nil
	})
	if err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
