package leader

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestNoTimeStaysAhead(t *testing.T) {
	s, proposer := storetest.New()
	ahead := time.Now().AddDate(10, 0, 0).UTC()
	service := &store.Service{Sleep: &store.Sleep{Since: ahead}}
	service.ID, service.UpdateStatus = "web", &swarm.UpdateStatus{StartedAt: &ahead}
	objects := []store.Object{service, &store.Cluster{KeyEpochSince: ahead, GossipKeys: []store.GossipKey{{Since: ahead}}}}
	for i := range 3 * batchSize {
		objects = append(objects, &store.Task{Task: swarm.Task{ID: fmt.Sprint(i), ServiceID: service.ID}})
	}
	batch := store.Batch{Time: ahead}
	for _, o := range objects {
		batch.Changes = append(batch.Changes, store.Change{Action: store.Create, Kind: o.Kind(), Key: o.Key(), Object: o})
	}
	if _, err := proposer.Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	loop := NewRewinder(s, proposer, slog.New(slog.DiscardHandler))
	loop.Reset(nil)
	if _, err := loop.Round(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.View(func(v *store.View) {
		c, web := v.Cluster(), v.Service(service.ID)
		times := []time.Time{c.KeyEpochSince, c.GossipKeys[0].Since, web.UpdatedAt, web.Sleep.Since, *web.UpdateStatus.StartedAt}
		for _, task := range v.Tasks() {
			if times = append(times, task.Began()); task.Began().Before(*web.UpdateStatus.StartedAt) {
				t.Errorf("task %s no longer belongs to the update", task.ID)
			}
		}
		for i, at := range times {
			if at.After(time.Now()) {
				t.Errorf("time %d is %v", i, at)
			}
		}
	})
}
