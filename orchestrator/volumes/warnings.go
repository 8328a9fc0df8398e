package volumes

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Warnings returns what may surprise the user who has just created or updated a service with this number of slots.
func Warnings(v *store.View, s *store.Service, slots int) []string {
	return slices.Concat(scaledUp(s), ambiguous(v, s, slots), optionWarnings(v, s, slots))
}

// scaledUp returns a warning for each volume that belonged to the only replica before the last update, and is now for several.
func scaledUp(s *store.Service) (out []string) {
	if s.PreviousSpec == nil || single(s.Spec.Mode) || s.Spec.Labels[label.Volume] == Shared {
		return nil
	}
	for _, m := range Owned(s.PreviousSpec.Mode, &s.Spec.TaskTemplate) {
		if !PerSlot(m) {
			out = append(out, fmt.Sprintf("replicas on one node now write to volume %s at the same time, and those on other nodes get empty ones: "+
				"for a database, scale back to 1, or put {{.Task.Slot}} into the name of the volume", m.Source))
		}
	}
	return out
}

// ambiguous returns a warning for each of the first slots of which the cluster cannot tell which copy has the data.
func ambiguous(v *store.View, s *store.Service, slots int) (out []string) {
	const checked, named = 10, 5
	l := NewLocator(v)
	for slot := range min(slots, checked) {
		h := l.HomeOf(&store.Task{Task: swarm.Task{ServiceID: s.ID, Slot: slot + 1}, SpecVersion: s.SpecVersion})
		if len(h.Nodes) < 2 {
			continue
		}
		var hosts []string
		for _, id := range h.Nodes[:min(len(h.Nodes), named)] {
			hosts = append(hosts, v.Volume(h.Volumes[0][0].Name, id).Hostname)
		}
		out = append(out, fmt.Sprintf("volume %s is on %d nodes (%s), and the task starts with any one of these copies: if they differ, add a constraint for the right node",
			h.Volumes[0][0].Name, len(h.Nodes), strings.Join(hosts, ", ")))
	}
	return out
}
