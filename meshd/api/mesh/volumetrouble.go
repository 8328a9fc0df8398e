package mesh

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/backups/schedule"
	"github.com/meshd/meshd/orchestrator/volumes/health"
)

// maxTrouble limits the findings of one kind. If the target is down, all backups fail.
const maxTrouble = 10

// troubleFindings reports the backups and operations of volumes that need attention.
func troubleFindings(c member.Control) (out []doctor.Finding) {
	var all []health.Trouble
	c.Store().View(func(v *store.View) { all = health.Find(v, time.Now()) })
	count := map[health.Kind]int{}
	for _, t := range all {
		if count[t.Kind]++; count[t.Kind] <= maxTrouble {
			out = append(out, doctor.VolumeTrouble(t.Says, t.Advice))
		}
	}
	if more := len(all) - len(out); more > 0 {
		out = append(out, doctor.MoreVolumeTrouble(more))
	}
	return out
}

// addBackups sets the state of the backups of each volume.
func addBackups(v *store.View, list []Volume) {
	worst := map[string]health.Kind{}
	for _, t := range slices.Backward(health.Find(v, time.Now())) {
		worst[t.Repository] = t.Kind
	}
	sharing := map[[2]string][]string{} // the services that back up a volume on a host without owning it
	for _, r := range v.Repositories() {
		k := [2]string{r.Volume, r.Hostname}
		sharing[k] = append(sharing[k], r.Service)
	}
	for i := range list {
		vol := &list[i]
		c := v.Volume(vol.Name, vol.NodeID)
		for _, service := range slices.Concat(c.Services, sharing[[2]string{c.Name, c.Hostname}]) {
			r := schedule.RepositoryOf(v, service, c)
			if r.Newest.Time.After(vol.BackedUp) {
				vol.BackedUp = r.Newest.Time
			}
			vol.BackupProblem = cmp.Or(vol.BackupProblem, string(worst[r.Path]))
		}
	}
}
