package dashboard

import (
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/health"
)

// maxVolumeProblems limits the problems of volumes that one object shows.
const maxVolumeProblems = 5

// readVolumeProblems updates f.volumeProblems, and adds the keys of the objects that this may affect to changed. Volumes without a service count as the
// cluster's.
func (f *feed) readVolumeProblems(changed keySet) {
	if f.topic != (Topic{}) {
		return
	}
	for k := range f.volumeProblems {
		changed.add(k)
	}
	f.volumeProblems = map[string][]health.Problem{}
	f.from.Store().View(func(v *store.View) {
		for _, t := range health.Find(v, time.Now()) {
			k := kindCluster
			if s := v.ServiceByName(t.Service); s != nil {
				k = key(kindService, s.ID)
			}
			if changed.add(k); len(f.volumeProblems[k]) < maxVolumeProblems {
				f.volumeProblems[k] = append(f.volumeProblems[k], t)
			}
		}
	})
}
