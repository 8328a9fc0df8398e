package sleep

import (
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// neededForVolumes returns why operations on volumes need services awake, by ID. Only a task that runs shows that new data works, and
// can run the command before a backup.
func neededForVolumes(v *store.View) map[string]string {
	causes := map[string]string{}
	for _, op := range v.VolumeOps() {
		if op.Ended() {
			continue
		}
		cause, backup := "the "+string(op.Action)+" of a volume", op.Action == store.BackUpVolumes
		if s := v.ServiceByName(op.Service); s != nil && (!backup || s.Spec.Labels[label.BackupBefore] != "") {
			causes[s.ID] = cause
		}
		if !backup {
			for _, t := range append(volumes.Followers(v, op), volumes.Users(v, op.To, op.Volumes)...) {
				causes[t.ServiceID] = cause
			}
		}
	}
	return causes
}
