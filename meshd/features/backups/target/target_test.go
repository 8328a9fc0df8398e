package target

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/backups/filestore/filestoretest"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

func TestSet(t *testing.T) {
	t.Parallel()
	r, ctx := inFolder(t), t.Context()
	id, dir, empty := r.add(""), r.target.Folder, t.TempDir()
	set := func(folder, password string) error {
		_, err := r.Set(ctx, store.BackupTarget{Folder: folder, Password: password}, Consent{})
		return err
	}
	wantError(t, set("relative", ""), "absolute")
	wantError(t, set(empty, "short"), "one line")
	wantError(t, set(empty+"/missing", ""), "does not exist")
	wantError(t, set(dir, "another password"), "cannot be changed")
	wantError(t, set(empty, "another password"), "--force")
	wantError(t, r.Unset(ctx, false), "--force")
	if left, _ := os.ReadDir(empty); len(left) > 0 {
		t.Errorf("refused targets have left %v", left)
	}
	if must(t, set(empty, "")); r.summary(repo).Path != "" {
		t.Error("a backup in the former target still counts")
	}
	must(t, r.Unset(ctx, false))
	wantError(t, set(dir, ""), "--password-file")
	if must(t, set(dir, password)); r.summary(repo).Newest.ID != id || r.summary(repo).Service != "db" {
		t.Errorf("the backup is not found again: %+v", r.summary(repo))
	}

	must(t, os.Remove(filepath.Join(dir, markerFile)))
	_, err := r.Grant(ctx, repo, "worker", Append)
	wantError(t, err, "not mounted")
	wantError(t, r.Refresh(ctx), "not mounted")
	wantError(t, set(dir, ""), "is missing")
}

func TestSetWhileNotMounted(t *testing.T) {
	t.Parallel()
	for _, place := range []store.BackupTarget{{Folder: t.TempDir()}, {S3: new(filestoretest.Bucket(t))}} {
		r, ctx, files := newRig(t, place), t.Context(), newTarget(place)
		r.add("")
		names, err := files.names(ctx, ownDir, maxFiles)
		must(t, err)
		for _, name := range names {
			must(t, files.files.Remove(ctx, name))
		}
		if place.S3 == nil {
			place.Folder += "/"
		}
		_, err = r.Set(ctx, place, Consent{Force: true})
		wantError(t, err, "not mounted")
		must(t, r.Unset(ctx, true))
		_, err = r.Set(ctx, place, Consent{})
		wantError(t, err, "not mounted")
		_, err = r.Set(ctx, place, Consent{New: true})
		must(t, err)
	}
}

func TestOtherManagers(t *testing.T) {
	t.Parallel()
	v, n := newCluster(t), &store.Node{}
	n.ID, n.ManagerStatus = "second", &swarm.ManagerStatus{}
	storetest.Create(t, v.cfg.Store, v.cfg.Proposer, n)
	target, ownFolder := store.BackupTarget{Folder: t.TempDir()}, t.TempDir()
	v.cfg.Call = func(ctx context.Context, _, _ string, in, out any) error {
		*out.(*store.Attempt) = attempt(probeRequest{Folder: ownFolder, ID: in.(probeRequest).ID}.try(ctx))
		return nil
	}
	_, err := v.Set(t.Context(), target, Consent{})
	wantError(t, err, "does not see the same files")
	v.cfg.Call = func(context.Context, string, string, any, any) error { return errors.New("no route") }
	if s, err := v.Set(t.Context(), target, Consent{}); err != nil || len(s.Warnings) != 1 || !s.Generated {
		t.Errorf("%+v, %v, want a warning and a new password", s, err)
	}
}

func TestWhatExpires(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	other := newRig(t, r.target)
	former, restoring, older, newest, foreign := r.add("former"), r.add(""), r.add(""), r.add(""), other.add("")
	storetest.Create(t, r.cfg.Store, r.cfg.Proposer, &store.VolumeOp{ID: "op", Action: store.RestoreVolumes, Backups: map[string]store.VolumeBackup{"data": {ID: restoring}}})
	usual, _ := schedule.Parse("")
	must(t, r.Expire(t.Context(), repo, usual))
	r.wantList(former, restoring, older, newest, foreign)
	r.keepOne()
	other.keepOne()
	wantError(t, r.Forget(t.Context(), repo, []string{former, restoring}), "being restored")
	r.wantList(former, restoring, newest, foreign)
	if must(t, r.Refresh(t.Context())); r.summary(repo).Newest.ID != newest {
		t.Error("the backup of another cluster counts as the newest")
	}
	storetest.Do(t, r.cfg.Store, r.cfg.Proposer, func(tx *store.Tx) {
		c := *tx.Cluster()
		c.Restored = time.Now()
		tx.Update(&c)
	})
	if must(t, r.Refresh(t.Context())); r.summary(repo).Newest.ID != newest {
		t.Error("a restored cluster prefers the backup of another cluster to that of its original")
	}
	after := r.add("")
	r.keepOne()
	r.wantList(former, restoring, newest, foreign, after)
}

func FuzzEntry(f *testing.F) {
	b := backupOf(hash(nil), "")
	b.Repository = repo
	f.Add(entryName(repo, 1, b.ID), encode(b))
	f.Add(entryName("..", 1, b.ID), []byte(`{"Repository":"../x"}`))
	f.Fuzz(func(t *testing.T, name string, data []byte) {
		if e, ok := parseName(name); ok {
			if e = e.decode(data); filepath.Clean(name) != entryName(e.Repository, e.number, e.ID) {
				t.Errorf("%q leads to %+v", name, e)
			}
		}
	})
}
