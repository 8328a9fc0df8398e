package migrate

import (
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// batch limits the objects in a transaction. A service may take 1 MB.
const batch = 20

// useSafeDefaults gives an old cluster the defaults of a new one. Labels that users have set still decide.
func useSafeDefaults(c *store.Cluster) { c.PinsVolumes, c.LimitsLogs = true, true }

// guardData gives services the rules for data of level 5, until the batch is full. No task is replaced for that: nodes adopt the volumes
// of running ones, and replicas with separate copies keep them.
func guardData(tx *store.Tx) {
	if tx.Level() < store.Capability || tx.Len() > 0 {
		return
	}
	for _, s := range tx.Services() {
		if !s.Data.Guarded && tx.Len() < batch {
			next := *s
			next.Data = volumes.DataOf(tx.View, s)
			tx.Update(&next)
		}
	}
}

// closeByDefault records the published ports until the batch is full, and sets Cluster.ClosedByDefault when none is left.
func closeByDefault(tx *store.Tx) {
	if tx.Level() < store.Capability || tx.Len() > 0 || tx.Cluster().ClosedByDefault {
		return
	}
	for _, s := range tx.Services() {
		if ports := publish.Ranges(s.PossiblePorts()); len(ports) > 0 && s.OldPorts == nil && tx.Len() < batch {
			next := *s
			next.OldPorts = ports
			tx.Update(&next)
		}
	}
	for _, t := range tx.Tasks() {
		if t.Attached() && len(t.Status.PortStatus.Ports) > 0 && !t.OldPorts && tx.Len() < batch {
			next := *t
			next.OldPorts = true
			tx.Update(&next)
		}
	}
	if tx.Len() == 0 {
		c := *tx.Cluster()
		c.ClosedByDefault = true
		tx.Update(&c)
	}
}
