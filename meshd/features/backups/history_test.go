package backups

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

func TestChooseAfterMistakes(t *testing.T) {
	now, lists := time.Now(), map[string][]target.Backup{}
	add := func(name, id, lineage string, size int64) *target.Backup {
		b := store.VolumeBackup{Repository: name, ID: id, Time: now.Add(time.Duration(len(lists[name])-90) * day), Lineage: lineage, Size: size}
		lists[name] = append(lists[name], target.Backup{VolumeBackup: b, Volume: name})
		return &lists[name][len(lists[name])-1]
	}
	add("data", "good", "x", 100)
	add("data", "empty", "x", 0).Loss = store.Loss{Before: "good", After: "empty", From: 100}
	add("log", "l1", "y", 1)
	add("log", "l2", "y", 1).Group = "data log"
	add("lost", "good", "x", 100)
	add("lost", "e1", "y", 10)
	add("lost", "e2", "z", 11)
	add("back", "empty", "y", 10)
	add("back", "good", "restored", 10)
	for _, c := range []struct {
		q           restoreQuery
		owned, want string
	}{
		{restoreQuery{Volume: "data"}, "x", "--id good"},
		{restoreQuery{Volume: "data", At: now, As: "copy"}, "x", "--id good"},
		{restoreQuery{Volume: "data", At: now.Add(-90 * day)}, "x", "good <nil>"},
		{restoreQuery{Volume: "data", ID: "empty"}, "x", "empty <nil>"},
		{restoreQuery{Volume: "log"}, "y", `restore data" with --id good`},
		{restoreQuery{Volume: "lost"}, "x", "good <nil>"},
		{restoreQuery{Volume: "lost", ID: "e2"}, "x", "e2 <nil>"},
		{restoreQuery{Volume: "lost"}, "", "--id good"},
		{restoreQuery{Volume: "lost", At: now}, "z", "--id good"},
		{restoreQuery{Volume: "back"}, "restored", "good <nil>"},
	} {
		list := func(_ context.Context, path string) ([]target.Backup, error) { return lists[path], nil }
		repos := []*store.Repository{{Path: c.q.Volume, Restored: store.VolumeBackup{Lineage: "restored"}}}
		group, err := chooseBackups(t.Context(), list, repos, c.q, c.owned)
		if got := fmt.Sprintf("%s %v", group[0].ID, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestChooseAfterScaling(t *testing.T) {
	repositories := []*store.Repository{{Path: "own"}, {Path: "second", Hostname: "b"}}
	list := func(_ context.Context, path string) ([]target.Backup, error) {
		b := store.VolumeBackup{Repository: path, ID: path, Lineage: path, Time: time.Now()}
		return []target.Backup{{VolumeBackup: b, Hostname: map[string]string{"second": "b"}[path]}}, nil
	}
	for _, c := range []struct{ from, owned, want string }{{"", "own", "own <nil>"}, {"b", "own", "second <nil>"}, {"", "second", "--id"}, {"", "", "--id"}} {
		group, err := chooseBackups(t.Context(), list, repositories, restoreQuery{From: c.from}, c.owned)
		if got := fmt.Sprintf("%s %v", group[0].ID, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestStricterRetentionWaits(t *testing.T) {
	for _, service := range []string{"db", "renamed"} {
		inWorld(t, func(w world) {
			w.volume("data", "a", "db")
			w.create(&store.Repository{Path: "data+db", Volume: "data", Service: "db", Newest: store.VolumeBackup{
				ID: "b", Lineage: "first", Keep: store.Retention{Rules: schedule.All},
			}})
			time.Sleep(30 * day)
			w.service(service, replicas(1), "data")
			w.store.View(func(v *store.View) {
				s := v.ServiceByName(service)
				if got := fmt.Sprint(schedule.Warnings(v, s)); !strings.Contains(got, "mesh.backup.keep=all") {
					w.Errorf("%s: the warnings are %s, want the former label", service, got)
				}
				for after, want := range map[time.Duration]string{6 * day: schedule.All, 8 * day: schedule.Default} {
					if got := schedule.RetentionOf(v, s, v.Repository("data+db"), time.Now().Add(after)); got.Rules != want {
						w.Errorf("%s after %v: got %+v, want %s", service, after, got, want)
					}
				}
			})
		})
	}
}

func TestRetentionOfEarlierVersion(t *testing.T) {
	inWorld(t, func(w world) { w.store.View(func(v *store.View) { checkEarlierRetention(w.T, v) }) })
}

func checkEarlierRetention(t *testing.T, v *store.View) {
	s, r := &store.Service{}, &store.Repository{Newest: store.VolumeBackup{ID: "b"}}
	s.Spec.Labels, s.UpdatedAt = map[string]string{label.BackupKeep: "2"}, time.Now()
	want := func(backups int, rules string) {
		t.Helper()
		got := retentionOf(v, s, r, make([]target.Backup, backups))
		if got.Rules != rules {
			t.Errorf("with %d backups: got %+v, want %s in force", backups, got, rules)
		}
	}
	want(2, "2")
	want(3, schedule.All)
	s.PreviousSpec = &swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: map[string]string{label.BackupKeep: "9"}}}
	want(2, "9")
}

func TestOnlyTheLostDataEndsALoss(t *testing.T) {
	inWorld(t, func(w world) {
		w.volume("data", "a", "db")
		w.create(&store.Repository{Path: "data+db", Volume: "data", Service: "db", Newest: store.VolumeBackup{ID: "b", Loss: store.Loss{After: "b", From: 100}}})
		restore := func(size int64, switched bool, want string) {
			w.Helper()
			op := &store.VolumeOp{Volumes: []string{"data"}, Service: "db", To: "a", Switched: switched, Backups: map[string]store.VolumeBackup{"data": {Size: size}}}
			w.do(func(tx *store.Tx) { recordRestore(tx, op) })
			w.store.View(func(v *store.View) {
				if got := v.Repository("data+db").Current().Loss; got.After != want {
					w.Errorf("got %+v, want the loss %q", got, want)
				}
			})
		}
		restore(100, false, "b")
		restore(1, true, "b")
		restore(100, true, "")
	})
}
