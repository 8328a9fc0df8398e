package schedule

import (
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// dailyPause is the limit for the pause of a backup that nobody has asked for. It leaves half a second to resume the containers.
const dailyPause = 1500 * time.Millisecond

// Daily reports whether a service is backed up only because its volumes keep it on a node. s may be nil.
func Daily(v *store.View, s *store.Service) bool {
	return s != nil && HasTarget(v) && v.Cluster().BackupTarget.Daily && s.Spec.Labels[label.Backup] == "" && volumes.HasPinnedData(v, s)
}

// LabelsOf returns the labels of a service, with the schedule that applies to it. s may be nil.
func LabelsOf(v *store.View, s *store.Service) map[string]string {
	if s == nil {
		return nil
	} else if !Daily(v, s) {
		return s.Spec.Labels
	}
	labels := map[string]string{label.Backup: "@daily"}
	if mode := s.Spec.Labels[label.BackupMode]; mode == "" || mode == Pause {
		labels[label.BackupMaxPause] = dailyPause.String()
	}
	maps.Copy(labels, s.Spec.Labels)
	return labels
}

// RegularSets returns those of SetsOf that the schedule of a service applies to. A daily backup is only for data that the service owns,
// and the first of several owners makes it.
func RegularSets(v *store.View, s *store.Service) []Set {
	sets := SetsOf(v, s)
	if !Daily(v, s) {
		return sets
	}
	return slices.DeleteFunc(sets, func(set Set) bool {
		return !slices.ContainsFunc(set.Copies, func(c *store.Volume) bool {
			first := slices.IndexFunc(c.Services, func(name string) bool { return Scheduled(v, v.ServiceByName(name)) })
			return first >= 0 && c.Services[first] == s.Spec.Name
		})
	})
}
