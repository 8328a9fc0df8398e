package networks

import (
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/store"
)

func encrypt(r member.Request, req report.EncryptRequest) (endpoint.None, error) {
	return endpoint.None{}, store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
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
}
