package volumes

import (
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Holding returns the copies of a volume that tasks have to wait for, and that no task uses now: those that are missing, or else those
// with an owner, or else all. If nodeID is not empty, it considers only that node. The copy there may then be in use, if its tasks can
// join another one. It returns an error if there are none.
func Holding(v *store.View, name, nodeID string) ([]*store.Volume, error) {
	copies := slices.DeleteFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return nodeID != "" && c.NodeID != nodeID })
	if len(copies) == 0 {
		return nil, notFound(name)
	}
	copies = slices.DeleteFunc(copies, func(c *store.Volume) bool { return c.Released || c.Remote || c.Stale })
	copies = prefer(copies, func(c *store.Volume) bool { return len(c.Services) > 0 })
	copies = prefer(copies, func(c *store.Volume) bool { return c.Missing })
	if len(copies) == 0 {
		return nil, errdefs.ErrConflict.WithMessage(fmt.Sprintf("volume %s keeps no task on a node", name))
	}
	for _, c := range copies {
		if err := Conflict(v, &store.VolumeOp{Volumes: []string{name}, From: c.NodeID}); err != nil && OpOn(v, name, c.NodeID).Action != store.BackUpVolumes {
			return nil, err
		}
	}
	first := copies[0]
	inUse := func(c *store.Volume) bool {
		return !c.Missing && len(ownersAt(v, c)) > 0 && (nodeID == "" || JoinTarget(v, c) == nil)
	}
	if copies = slices.DeleteFunc(copies, inUse); len(copies) == 0 {
		return nil, errdefs.ErrConflict.WithMessage(fmt.Sprintf("volume %s is in use by %s on node %s: first scale the service to 0",
			name, strings.Join(first.Services, ", "), first.Hostname))
	}
	return copies, nil
}

// ownersAt returns the tasks of a copy's owners that mount it and should run. It returns none if its node is down.
func ownersAt(v *store.View, c *store.Volume) []*store.Task {
	if len(c.Services) == 0 || !placement.Reached(v.Node(c.NodeID)) {
		return nil
	}
	return slices.DeleteFunc(v.TasksOnNode(c.NodeID), func(t *store.Task) bool {
		s, spec := v.Service(t.ServiceID), v.Spec(t.ServiceID, t.SpecVersion)
		return s == nil || spec == nil || !tasklife.Wanted(t) || !slices.Contains(c.Services, s.Spec.Name) || !slices.Contains(namesOf(s, &spec.Template, t.Slot), c.Name)
	})
}

// TakesReplacement reports whether the release of a copy gives its tasks the volume that has taken its name.
func TakesReplacement(v *store.View, c *store.Volume) bool {
	return c.Replaced && placement.Reached(v.Node(c.NodeID))
}

// Release lets tasks start without a copy. Its data stays on the node.
func Release(tx *store.Tx, c *store.Volume) {
	switch next := *c; {
	case TakesReplacement(tx.View, c):
		renew(&next, "")
		tx.Update(&next)
	case c.Missing:
		tx.Remove(c)
	default:
		next.Services, next.Released = nil, true
		tx.Update(&next)
	}
}
