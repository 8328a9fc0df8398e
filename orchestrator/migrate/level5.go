package migrate

import (
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// useSafeDefaults gives an old cluster the defaults of a new one. Labels that users have set still decide.
func useSafeDefaults(c *store.Cluster) { c.PinsVolumes, c.LimitsLogs = true, true }

// guardData gives services the rules for data of level 5, until the batch is full. No task is replaced for that: nodes adopt the volumes
// of running ones, and replicas with separate copies keep them.
func guardData(tx *store.Tx) {
	if tx.Level() < store.Capability || tx.Len() > 0 {
		return
	}
	const batch = 20 // a service may take 1 MB
	for _, s := range tx.Services() {
		if !s.Data.Guarded && tx.Len() < batch {
			next := *s
			next.Data = volumes.DataOf(tx.View, s)
			tx.Update(&next)
		}
	}
}
