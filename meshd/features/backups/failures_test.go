package backups_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/backups"
	"github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

func TestFailuresAreCounted(t *testing.T) { synctest.Test(t, testFailures) }

func testFailures(t *testing.T) {
	const week = 7 * 24 * time.Hour
	now := time.Now().Add(week)
	var verify []func()
	usual := []string{
		`meshd_backup_last_success_timestamp_seconds{schedule="new"} 0`, `meshd_backup_last_success_timestamp_seconds{schedule="old"} 900`,
		`meshd_backup_interval_seconds{schedule="new"} 3600`, `meshd_volume_operations{action="move",phase="copying"} 1`,
		fmt.Sprintf(`meshd_volume_backup_last_success_timestamp_seconds{service="db"} %g`, float64(now.Unix())),
	}
	schedules := []store.BackupSchedule{{ID: "new", Every: time.Hour}, {ID: "old", Last: store.BackupResult{Written: time.Unix(900, 0)}}}
	old, failed := now.Add(-4*24*time.Hour), store.Attempt{At: now, Error: "no"}
	type (
		repo = store.Repository
		op   = store.VolumeOp
	)
	for i, c := range []struct {
		want   string
		change func(*repo, *op)
	}{
		{"", func(*repo, *op) {}},
		{catalog.BackupFailed, func(r *repo, _ *op) { r.Backup = failed }},
		{catalog.BackupOverdue, func(r *repo, _ *op) { r.Newest.Time = old }},
		{catalog.BackupDamaged, func(r *repo, _ *op) { r.Check, r.Damaged = failed, true }},
		{catalog.BackupShrunk, func(r *repo, _ *op) { r.Newest.Loss.After = "a" }},
		{"", func(r *repo, _ *op) { r.Newest.Loss.After, r.Accepted = "a", "a" }},
		{"", func(r *repo, _ *op) { r.Newest.Loss.After, r.RestoredAfter = "a", "b" }},
		{catalog.RetentionStricter, func(r *repo, _ *op) { r.Newest.Keep = store.Retention{Rules: "all", Next: schedule.Default, Due: now} }},
		{catalog.CheckFailed, func(r *repo, _ *op) { r.Check = failed }},
		{catalog.CheckOverdue, func(r *repo, _ *op) { r.Check.At = old }},
		{catalog.PruneFailed, func(r *repo, _ *op) { r.Prune = failed }},
		{catalog.OperationStuck, func(_ *repo, o *op) { o.Phase = store.OpHolding }},
		{catalog.OperationStuck, func(_ *repo, o *op) { o.Since = old }},
		{catalog.MoveFailed, func(_ *repo, o *op) { o.Phase = store.OpFailed }},
		{"", func(_ *repo, o *op) { o.Phase, o.Since = store.OpFailed, old }},
		{"", func(_ *repo, o *op) { o.Phase, o.Cause = store.OpFailed, store.ByRequest }},
		{"", func(_ *repo, o *op) { o.Phase, o.Cause = store.OpFailed, store.ByDrain }}, // the node is active again
	} {
		r := &repo{Path: "data+db", Volume: "data", Service: "db", Newest: store.VolumeBackup{ID: "b", Time: now}, Check: store.Attempt{At: now}}
		o := &op{ID: "op", Action: store.MoveVolumes, Cause: store.ByConstraint, Volumes: []string{"data"},
			From: "n", Phase: store.OpCopying, Since: now.Add(-10 * time.Minute)}
		c.change(r, o)
		db := &store.Service{}
		db.ID, db.Spec.Name, db.Spec.Labels = "db", "db", map[string]string{label.Backup: "@daily"}
		db.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
		db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
		s, p := storetest.New()
		storetest.Create(t, s, p, &store.Cluster{Level: store.Capability, BackupTarget: &store.BackupTarget{}, Backups: schedules})
		storetest.Create(t, s, p, r, o, db, &store.Node{Node: swarm.Node{ID: "n"}},
			&store.Volume{Name: "data", NodeID: "n", Services: []string{"db"}})
		verify = append(verify, func() {
			text, got := apitest.Metrics(t, backups.Feature(backups.Machine{}), s)+apitest.Metrics(t, volumes.Feature(nil), s), ""
			for _, m := range regexp.MustCompile(`meshd_volume_problems\{kind="(\w+)",service="(?:db)?"\} 1`).FindAllStringSubmatch(text, -1) {
				got += m[1]
			}
			if got != c.want {
				t.Errorf("case %d: got %q, want %q", i, got, c.want)
			}
			for _, line := range usual {
				if i == 0 && !strings.Contains(text, line+"\n") {
					t.Errorf("%s is missing in\n%s", line, text)
				}
			}
		})
	}
	time.Sleep(week)
	for _, v := range verify {
		v()
	}
}
