package backups

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestChoose(t *testing.T) {
	now := time.Now()
	lists, repositories := map[string][]target.Backup{}, map[string][]*store.Repository{}
	add := func(path, id string, age time.Duration, lineage string, size int64) {
		b := target.Backup{VolumeBackup: store.VolumeBackup{Repository: path, ID: id, Time: now.Add(-age), Lineage: lineage, Size: size}}
		if b.Volume, b.Hostname, _ = strings.Cut(path, "@"); path == "data" {
			b.Group = "data log"
		}
		if lists[path] = append(lists[path], b); len(lists[path]) == 1 {
			repositories[b.Volume] = append(repositories[b.Volume], &store.Repository{Path: path, Hostname: b.Hostname})
		}
	}
	add("data", "d3", 3*day, "x", 1)
	add("log", "l3", 3*day, "y", 1)
	add("data", "d2", 2*day, "x", 1) // the leader died before it accepted the log
	add("data", "d1", day, "x", 1)
	add("log", "l1", day, "y", 1)
	add("state@a", "sa", day, "x", 1)
	add("state@b", "sb", day, "x", 1)
	for _, path := range []string{"fresh", "small", "grown"} {
		add(path, "old", 90*day, "x", 5)
	}
	add("fresh", "new", day, "y", 9)
	add("small", "new", 60*day, "y", 1)
	add("grown", "new", 60*day, "y", 9)
	for q, want := range map[restoreQuery]string{
		{Volume: "data"}:                        "[d1 l1] <nil>",
		{Volume: "data", At: now.Add(-3 * day)}: "[d3 l3] <nil>",
		{Volume: "data", At: now.Add(-4 * day)}: "no such backup",
		{Volume: "data", ID: "d2"}:              "is incomplete",
		{Volume: "data", ID: "d2", As: "data"}:  "[d2] <nil>",
		{Volume: "data", ID: "d"}:               "several backups",
		{Volume: "other"}:                       "has no backup",
		{Volume: "state"}:                       "several nodes",
		{Volume: "state", From: "b"}:            "[sb] <nil>",
		{Volume: "fresh"}:                       "--id old for the last backup of the earlier data",
		{Volume: "fresh", ID: "new"}:            "[new] <nil>",
		{Volume: "small"}:                       "--id old",
		{Volume: "grown"}:                       "[new] <nil>",
	} {
		list := func(_ context.Context, path string) ([]target.Backup, error) { return lists[path], nil }
		group, err := chooseBackups(t.Context(), list, repositories[q.Volume], q)
		var ids []string
		for _, b := range group {
			ids = append(ids, b.ID)
		}
		if got := fmt.Sprint(ids, err); !strings.Contains(got, want) {
			t.Errorf("%+v: got %s, want %s", q, got, want)
		}
	}
}

func TestPlanRestore(t *testing.T) {
	deploy := func(name string, volumes ...string) func(world) {
		return func(w world) {
			w.service(name, replicas(1), volumes...)
			for _, volume := range volumes {
				w.volume(volume, "b", name)
			}
		}
	}
	db, everywhere := deploy("db", "data"), func(w world) { w.service("db", global, "data"); w.volume("data", "a"); w.volume("data", "c") }
	moving := func(from, to string, phase store.VolumePhase) func(world) {
		return func(w world) {
			db(w)
			w.create(&store.VolumeOp{ID: "m", Action: store.MoveVolumes, Volumes: []string{"data"}, From: from, To: to, Phase: phase, Installing: phase != store.OpQueued})
		}
	}
	for name, c := range map[string]struct {
		setup                func(world)
		down, hostname, want string
		request              restoreQuery
	}{
		"in place":           {setup: db, want: "b>b db [Volume data on node b is kept under a new name.] []"},
		"during a backup":    {setup: func(w world) { db(w); time.Sleep(time.Minute) }, want: "b>b db"},
		"dead node":          {setup: db, down: "b", want: "b>c db [Node b is down."},
		"died before a move": {setup: moving("b", "c", store.OpQueued), down: "b", want: "b>c db"},
		"died after a move":  {setup: moving("a", "b", store.OpStarting), down: "b", want: "b>c db"},
		"the move can end": {
			setup: moving("b", "a", store.OpHolding), down: "b", request: restoreQuery{To: "c"}, want: "the move of volume data has not ended",
		},
		"onto a dead node": {setup: db, down: "b", request: restoreQuery{To: "b"}, want: "node b is down"},
		"new name":         {setup: db, request: restoreQuery{As: "copy"}, want: ">c  [] []"},
		"taken name":       {setup: deploy("db", "log"), request: restoreQuery{As: "log"}, want: "volume log already exists"},
		"not deployed":     {setup: func(world) {}, want: ">c db [] []"},
		"renamed":          {setup: deploy("renamed", "data"), want: "b>b renamed"},
		"another's volume": {
			setup: func(w world) { deploy("replica", "data")(w); w.service("db", replicas(1), "data") },
			want:  ">c db [] [service replica keeps",
		},
		"volume added":      {setup: deploy("db", "data", "log"), down: "b", want: "service db also needs volume log"},
		"global":            {setup: everywhere, hostname: "c", want: "c>c db"},
		"global, dead node": {setup: everywhere, hostname: "c", down: "c", want: "this is the data of node c"},
		"global, elsewhere": {setup: everywhere, hostname: "c", request: restoreQuery{To: "a"}, want: "a>a db"},
	} {
		inWorld(t, func(w world) {
			if c.setup(w); c.down != "" {
				w.setState(c.down, swarm.NodeStateDown)
			}
			w.store.View(func(v *store.View) {
				op, err := planRestore(v, c.request, []target.Backup{{Volume: "data", Service: "db", Hostname: c.hostname, Node: "c"}})
				got := fmt.Sprint(err)
				if err == nil {
					got = fmt.Sprintf("%s>%s %s %v %v", op.From, op.To, op.Service, restoreEffects(v, op), restoreWarnings(v, op))
				}
				if !strings.HasPrefix(got, c.want) {
					w.Errorf("%s: got %s, want %s", name, got, c.want)
				}
			})
		})
	}
}

func TestRestoreWarnsIfItUndoesAnother(t *testing.T) {
	inWorld(t, func(w world) {
		restore := func(id string, age time.Duration) *store.VolumeOp {
			b := store.VolumeBackup{Repository: "data+db", ID: id, Time: time.Now().Add(-age)}
			return &store.VolumeOp{ID: id, Action: store.RestoreVolumes, Volumes: []string{"data"}, Backups: map[string]store.VolumeBackup{"data": b}}
		}
		done := restore("good", 4*time.Hour)
		done.Phase, done.Switched, done.Since = store.OpDone, true, time.Now().Add(-2*time.Hour)
		w.create(done)
		w.store.View(func(v *store.View) {
			for age, want := range map[time.Duration]bool{5 * time.Hour: false, 3 * time.Hour: true, time.Hour: false} {
				if got := fmt.Sprint(restoreWarnings(v, restore("other", age))); strings.Contains(got, "--id good") != want {
					w.Errorf("a backup that is %v old gives the warnings %s", age, got)
				}
			}
		})
	})
}
