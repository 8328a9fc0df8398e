package mesh

import (
	"cmp"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/store"
)

// conflicts returns a finding for each node that reports a name or an address of another node.
func conflicts(nodes []*store.Node) []doctor.Finding {
	var out []doctor.Finding
	for _, n := range nodes {
		if identity.IsConflict(n.Status.Message) {
			out = append(out, doctor.Conflict(cmp.Or(n.Hostname(), n.ID), n.Status.Message))
		}
	}
	return out
}
