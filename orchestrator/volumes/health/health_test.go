package health

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/volumes/backups/retention"
)

func TestFind(t *testing.T) {
	now := time.Now().Add(7 * 24 * time.Hour)
	old, failed := now.Add(-4*24*time.Hour), store.Attempt{At: now, Error: "no"}
	type (
		repo = store.Repository
		op   = store.VolumeOp
	)
	for i, c := range []struct {
		want   Kind
		change func(*repo, *op)
	}{
		{"", func(*repo, *op) {}},
		{BackupFailed, func(r *repo, _ *op) { r.Backup = failed }},
		{BackupOverdue, func(r *repo, _ *op) { r.Newest.Time = old }},
		{BackupDamaged, func(r *repo, _ *op) { r.Check, r.Damaged = failed, true }},
		{BackupShrunk, func(r *repo, _ *op) { r.Newest.Loss.After = "a" }},
		{"", func(r *repo, _ *op) { r.Newest.Loss.After, r.Accepted = "a", "a" }},
		{"", func(r *repo, _ *op) { r.Newest.Loss.After, r.RestoredAfter = "a", "b" }},
		{RetentionStricter, func(r *repo, _ *op) { r.Newest.Keep = store.Retention{Rules: "all", Next: retention.Default, Due: now} }},
		{CheckFailed, func(r *repo, _ *op) { r.Check = failed }},
		{CheckOverdue, func(r *repo, _ *op) { r.Check.At = old }},
		{PruneFailed, func(r *repo, _ *op) { r.Prune = failed }},
		{OperationStuck, func(_ *repo, o *op) { o.Phase = store.OpHolding }},
		{OperationStuck, func(_ *repo, o *op) { o.Since = old }},
		{MoveFailed, func(_ *repo, o *op) { o.Phase = store.OpFailed }},
		{"", func(_ *repo, o *op) { o.Phase, o.Since = store.OpFailed, old }},
		{"", func(_ *repo, o *op) { o.Phase, o.Cause = store.OpFailed, store.ByRequest }},
		{"", func(_ *repo, o *op) { o.Phase, o.Cause = store.OpFailed, store.ByDrain }}, // the node is active again
	} {
		r := &repo{Path: "data+db", Volume: "data", Service: "db", Newest: store.VolumeBackup{ID: "b", Time: now}, Check: store.Attempt{At: now}}
		o := &op{ID: "op", Action: store.MoveVolumes, Cause: store.ByConstraint, Volumes: []string{"data"}, From: "n", Phase: store.OpCopying, Since: now.Add(-10 * time.Minute)}
		c.change(r, o)
		db := &store.Service{}
		db.ID, db.Spec.Name, db.Spec.Labels = "db", "db", map[string]string{label.Backup: "@daily"}
		db.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
		db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
		s, p := storetest.New()
		storetest.Create(t, s, p, &store.Cluster{Level: store.Capability, BackupTarget: &store.BackupTarget{}})
		storetest.Create(t, s, p, r, o, db, &store.Node{Node: swarm.Node{ID: "n"}}, &store.Volume{Name: "data", NodeID: "n", Services: []string{"db"}})
		var got Kind
		s.View(func(v *store.View) {
			for _, found := range Find(v, now) {
				got += found.Kind
			}
		})
		if got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}
