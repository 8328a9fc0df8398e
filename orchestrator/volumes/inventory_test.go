package volumes

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestHomeFollowsReports(t *testing.T) {
	s, p := storetest.New()
	do := func(fn func(*store.Tx)) { storetest.Do(t, s, p, fn) }
	addNode := func(id, hostname string) {
		n := &store.Node{}
		n.ID, n.Description.Hostname = id, hostname
		do(func(tx *store.Tx) { tx.Create(n) })
	}
	report := func(node string, volumes ...protocol.Volume) {
		do(func(tx *store.Tx) { applyReport(tx, node, protocol.VolumeReport{Volumes: volumes}) })
	}
	db := &store.Service{SpecVersion: 1}
	db.ID, db.Spec.Name, db.Spec.Mode.Replicated = "db", "db", &swarm.ReplicatedService{}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
	expect := func(when string, want ...string) {
		t.Helper()
		loop := NewLoop(s, p, slog.New(slog.DiscardHandler))
		s.View(loop.Reset)
		if _, err := loop.Round(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.View(func(v *store.View) {
			if got := NewLocator(v).HomeOf(&store.Task{Task: swarm.Task{ServiceID: "db", Slot: 1}, SpecVersion: 1}).Nodes; !slices.Equal(got, want) {
				t.Errorf("%s: the data is on %q, want %q", when, got, want)
			}
		})
	}
	do(func(tx *store.Tx) {
		tx.Create(&store.Cluster{Level: store.Floor})
		tx.Create(db)
		tx.Create(&store.Spec{ServiceID: "db", Number: 1, Template: db.Spec.TaskTemplate})
	})
	addNode("n1", "one")
	addNode("n2", "two")
	data := protocol.Volume{Name: "data", Mark: "A"}

	expect("without a volume")
	report("n1", protocol.Volume{Name: "data", Remote: true})
	expect("with a volume on NFS that the service does not describe")
	report("n1", data, data)
	report("n2", data)
	expect("with two copies that no task has used", "n1", "n2")
	do(func(tx *store.Tx) { Adopt(tx, db.Spec, map[int]string{1: "n2"}) })
	expect("after an import", "n2")

	do(func(tx *store.Tx) { tx.Remove(tx.Node("n2")) })
	expect("after the node was removed", "n2")
	addNode("n3", "two")
	expect("after an empty machine has joined with its name", "n2")
	report("n3", data)
	expect("after the machine has joined again with its disk", "n3")

	do(func(tx *store.Tx) { applyReport(tx, "n3", protocol.VolumeReport{MovedAway: []string{"data"}}) })
	expect("after a move that a restored state does not know", "n3")
	report("n3")
	expect("after the volume was removed", "n1")
	do(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) })
	expect("after the node with an unused copy was removed")
}

func TestClusterRemembersShares(t *testing.T) {
	s, p := storetest.New()
	options := map[string]string{"type": "none", "o": "bind", "device": "/mnt/db"}
	db := &store.Service{SpecVersion: 1}
	db.ID, db.Spec.Name, db.Spec.Mode.Replicated = "db", "db", &swarm.ReplicatedService{}
	db.Spec.Labels = map[string]string{label.Volume: Pinned}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{
		{Type: mount.TypeVolume, Source: "data", VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: options}}},
	}}
	storetest.Create(t, s, p, &store.Cluster{Level: store.Floor}, &store.Node{Node: swarm.Node{ID: "n1"}}, db,
		&store.Spec{ServiceID: "db", Number: 1, Template: db.Spec.TaskTemplate})
	for _, c := range []struct {
		when string
		on1  protocol.Volume
		want string
	}{
		{"on mergerfs", protocol.Volume{MayBeShare: true}, ""},
		{"on NFS", protocol.Volume{Remote: true, Share: true, MayBeShare: true}, "/mnt/db"},
		{"on a disk again", protocol.Volume{}, ""},
		{"in memory, or on FUSE with an earlier version", protocol.Volume{Remote: true}, ""},
		{"on FUSE after the upgrade", protocol.Volume{MayBeShare: true}, "/mnt/db"},
	} {
		c.on1.Name, c.on1.Options = "data", Checksum("local", options)
		storetest.Do(t, s, p, func(tx *store.Tx) {
			applyReport(tx, "n1", protocol.VolumeReport{Volumes: []protocol.Volume{c.on1}})
		})
		s.View(func(v *store.View) {
			if got := Assigned(v, On(firstTask(db), "n2"))[0].Share; got != c.want {
				t.Errorf("%s: another node needs the share %q, want %q", c.when, got, c.want)
			}
		})
	}
}
