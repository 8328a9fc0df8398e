package dispatcher

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestAllNodesLearnOfHeldServices(t *testing.T) {
	w := newTestCluster(t)
	w.enablePolicy()
	w.labelService("web", labels{label.HTTPHost: "shop.example"})
	a, r := connect(t, w.start(Config{}), "n3"), newReplica()
	expect := func(what string, held bool) {
		t.Helper()
		eventually.True(t, what, func() bool {
			select {
			case m := <-a.messages:
				r.apply(t, m)
			default:
			}
			return slices.ContainsFunc(r.networks[dispatchertest.MeshNet].Services, func(s protocol.Service) bool { return s.ID == "web" && s.Held == held })
		})
	}
	use := func(mounts ...mount.Mount) {
		w.Change(func(tx *store.Tx) {
			s := *tx.Service("web")
			s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: mounts}
			tx.Update(&s)
		})
	}
	use(mount.Mount{Type: mount.TypeVolume, Source: "data1"})
	expect("the service", false)
	w.Change(func(tx *store.Tx) {
		tx.Create(&store.VolumeOp{ID: "op", Service: "web", Volumes: []string{"data1"}, Phase: store.OpHolding})
	})
	expect("the hold", true)
	use()
	expect("no hold without the volume", false)
	use(mount.Mount{Type: mount.TypeVolume, Source: "data{{.Task.Slot}}"})
	expect("the hold with a template", true)
	w.Change(func(tx *store.Tx) {
		op := *tx.VolumeOp("op")
		op.Phase = store.OpFailed
		tx.Update(&op)
	})
	expect("the end of the hold", false)
	w.Change(func(tx *store.Tx) {
		tx.Create(&store.VolumeOp{ID: "backup", Action: store.BackUpVolumes, Service: "web", Phase: store.OpCopying})
	})
	expect("the hold for a backup", true)
}
