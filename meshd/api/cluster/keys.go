package cluster

import (
	"time"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/store"
)

// minKeyLife is the minimum lifetime of WireGuard keys. A rotation must end before the next one starts.
const minKeyLife = time.Minute

func rotateKeys(r member.Request, none endpoint.None) (endpoint.None, error) {
	var life time.Duration
	if every := r.URL.Query().Get("every"); every != "" {
		var err error
		life, err = time.ParseDuration(every)
		if err != nil || life < minKeyLife {
			return none, fault.Invalid("invalid value for every: %q is not a duration of at least %v, such as 12h", every, minKeyLife)
		}
	}
	return none, store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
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
}
