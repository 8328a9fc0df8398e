package dashboard

import (
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/health"
)

// maxTrouble limits the problems of volumes that one object shows.
const maxTrouble = 5

// readTrouble updates f.trouble, and adds the keys of the objects that this may affect to changed. Volumes without a service count as the
// cluster's.
func (f *feed) readTrouble(changed keySet) {
	if f.topic != (Topic{}) {
		return
	}
	for k := range f.trouble {
		changed.add(k)
	}
	f.trouble = map[string][]health.Trouble{}
	f.from.Store().View(func(v *store.View) {
		for _, t := range health.Find(v, time.Now()) {
			k := kindCluster
			if s := v.ServiceByName(t.Service); s != nil {
				k = key(kindService, s.ID)
			}
			if changed.add(k); len(f.trouble[k]) < maxTrouble {
				f.trouble[k] = append(f.trouble[k], t)
			}
		}
	})
}
