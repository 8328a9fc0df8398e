package migrate

import (
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// batch limits the objects in a transaction. A service may take 1 MB.
const batch = 20

// useSafeDefaults gives a cluster from before level 5 the defaults of a new one. Labels that users have set still decide.
func useSafeDefaults(c *store.Cluster) {
	if c.Level < 5 {
		c.PinsVolumes, c.LimitsLogs = true, true
	}
}

// guardData gives services the rules for data of level 5, until the batch is full. No task is replaced for that: nodes adopt the volumes
// of running ones, and replicas with separate copies keep them.
func guardData(tx *store.Tx) {
	if tx.Len() > 0 {
		return
	}
	for _, s := range tx.Services() {
		if !s.Data.Guarded && tx.Len() < batch {
			next := *s
			next.Data = volumes.DataOf(tx.View, s)
			next.Data.Separate = next.Data.Separate || hasUnreportedCopies(tx.View, s)
			tx.Update(&next)
		}
	}
}

// hasUnreportedCopies reports whether the replicas of a service write to one volume name on several nodes, and no node has reported that
// volume. Nodes of level 1 report none, and the migration does not wait for their upgrade.
func hasUnreportedCopies(v *store.View, s *store.Service) bool {
	nodes := map[string]bool{}
	for _, t := range v.TasksOfService(s.ID) {
		if tasklife.Wanted(t) && tasklife.Started(t) {
			nodes[t.NodeID] = true
		}
	}
	unreported := func(m mount.Mount) bool { return len(v.VolumesNamed(m.Source)) == 0 }
	return len(nodes) > 1 && slices.ContainsFunc(volumes.Joint(&s.Spec), unreported)
}

// closeByDefault records the published ports until the batch is full, and sets Cluster.ClosedByDefault when none is left.
func closeByDefault(tx *store.Tx) {
	if tx.Len() > 0 || tx.Cluster().ClosedByDefault {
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
