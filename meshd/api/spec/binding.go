package spec

import (
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// CheckBinding returns an error if the next labels of the swarm name a secret for external account binding that cannot be used.
func CheckBinding(v *store.View, labels map[string]string) error {
	name := labels[label.ACMEBinding]
	if name == "" || name == v.Cluster().Spec.Labels[label.ACMEBinding] {
		return nil
	}
	for _, s := range v.Secrets() {
		if s.Spec.Name != name {
			continue
		}
		if _, err := routing.ParseBinding(name, s.Spec.Data); err != nil {
			return fault.Invalid("label %s: %v", label.ACMEBinding, err)
		}
		return nil
	}
	return fault.Invalid("label %s: must be the name of an existing secret", label.ACMEBinding) // the value may be the key itself
}
