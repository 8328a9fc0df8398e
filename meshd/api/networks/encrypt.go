package networks

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/store"
)

// encrypt adds the option "encrypted" to a network that may have tasks.
func (h *Handlers) encrypt(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var req report.EncryptRequest
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		n, err := lookup.Network(tx.View, req.Network)
		switch {
		case err != nil || n.Encrypted():
			return err
		case n.NodeLocal():
			return fault.Invalid("network %s is no overlay network, so its packets stay on their node", n.Spec.Name)
		case n.Spec.Ingress:
			return fault.Invalid("the ingress network is encrypted outside of trusted subnets: meshctl swarm update --trusted-subnets none")
		}
		if err := ranges.CheckEncrypting(tx.View, n); err != nil {
			return fault.Invalid("%v", err)
		}
		next := *n
		spec.Encrypt(&next)
		tx.Update(&next)
		return nil
	})
	if err != nil {
		return err
	}
	return wire.ReplyOK(w)
}
