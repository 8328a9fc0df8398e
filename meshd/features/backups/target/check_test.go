package target

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/filestore/filestoretest"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestLifeInFolder(t *testing.T) {
	t.Parallel()
	testLife(t, inFolder(t))
}

func TestLifeInBucket(t *testing.T) {
	t.Parallel()
	bucket := filestoretest.Bucket(t)
	bucket.Folder = "a/b"
	testLife(t, newRig(t, store.BackupTarget{S3: &bucket}))
}

// testLife follows backups from the first one until the last is forgotten.
func testLife(t *testing.T, r rig) {
	r.backUp()
	id, content := r.backUp()
	r.keepOne()
	r.wantList(id)
	if s := r.do(true); s.Prune.Error != "" || len(r.stored("data")) != 2 || len(r.stored("locks")) != 0 {
		t.Fatalf("%+v with %q, want the two packs of one backup and no lock", s, r.stored("data"))
	}
	must(t, newTarget(r.target).files.Put(t.Context(), r.stored("keys")[0], []byte("rotten")))
	if s := r.do(false); s.Checks != 1 {
		t.Fatalf("the check has not passed: %+v", s)
	}
	r.wantContent(id, content)
	if out, err := r.alone("dump", "latest", "/").CombinedOutput(); !bytes.Contains(out, []byte(content)) {
		t.Fatalf("restic alone: %v, %s", err, out)
	}
	var leading sync.WaitGroup
	leading.Go(func() { r.Lead(t.Context()) })
	t.Cleanup(leading.Wait)
	must(t, r.Forget(t.Context(), repo, []string{id}))
	eventually.Within(time.Minute).True(t, "the summary is gone", func() bool { return r.summary(repo).Path == "" })
	if left := r.stored("data"); len(left) > 0 {
		t.Errorf("data is left: %q", left)
	}
}

func TestDamage(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	first, _ := r.backUp()
	second, _ := r.backUp()
	for _, name := range []string{r.stored("data")[0], r.stored("index")[0], r.stored("snapshots")[0], entryName(repo, 1, first)} {
		file := filepath.Join(r.target.Folder, name)
		good, _ := os.ReadFile(file)
		must(t, os.WriteFile(file, append([]byte{^good[0]}, good[1:]...), 0o600))
		if s := r.do(false); !s.Damaged || !strings.HasPrefix(s.Check.Error, errDamaged.Error()) || strings.Contains(s.Check.Error, "must be") {
			t.Errorf("damage of %s: %+v", name, s.Check)
		}
		must(t, os.WriteFile(file, good, 0o600))
	}
	r.keepOne()
	r.wantList(first, second)
	if s := r.do(false); s.Damaged || s.Check.Error != "" {
		t.Errorf("after the repair: %+v", s)
	}
	must(t, os.Remove(filepath.Join(r.target.Folder, r.stored("snapshots")[0])))
	if s := r.do(true); s.Prune.Error == "" || len(r.stored("data")) != 4 {
		t.Errorf("pruned although a snapshot is missing: %+v", s)
	}
}

func TestBackupAfterDamageIsWhole(t *testing.T) {
	t.Parallel()
	rot := func(file string) error {
		good, _ := os.ReadFile(file)
		return os.WriteFile(file, append([]byte{^good[0]}, good[1:]...), 0o600)
	}
	for name, damage := range map[string]map[string]func(string) error{
		"rotten":    {"data": rot, "index": rot},
		"truncated": {"data": func(file string) error { return os.Truncate(file, 20) }},
		"missing":   {"data": os.Remove},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := inFolder(t)
			old, content := r.backUp()
			for kind, spoil := range damage {
				for _, file := range r.stored(kind) {
					must(t, spoil(filepath.Join(r.target.Folder, file)))
				}
			}
			packs, early := r.stored("data"), r.give(Append)
			r.do(false)
			wantError(t, early.Accept(t.Context(), backupOf(r.upload(early, "snapshots", early.master.seal("x")), "")), "bad data")
			early.Close()

			r.wantContent(r.save(content), content)
			for _, pack := range packs {
				if !slices.Contains(r.stored("data"), pack) {
					t.Errorf("the repair has removed %s", pack)
				}
			}
			must(t, r.Forget(t.Context(), repo, []string{old}))
			if s := r.do(false); s.Damaged {
				t.Errorf("without the old backup: %+v", s.Check)
			}
		})
	}
}

// A node claims that a file of garbage has the data of an earlier backup.
func TestFalseDuplicate(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	id, content := r.backUp()
	g := r.give(Append)
	garbage := make([]byte, 100+37+36) // a blob, its entry, and the rest of the header
	rand.Read(garbage)
	blob := map[string]any{"id": hash([]byte(content)), "type": "data", "offset": 0, "length": 100}
	r.upload(g, "index", g.master.seal(map[string]any{"packs": []any{map[string]any{"id": r.upload(g, "data", garbage), "blobs": []any{blob}}}}))
	r.upload(g, "data", []byte("in no index"))
	g.Close()
	if s := r.do(true); !s.Damaged || len(r.stored("data")) != 4 {
		t.Errorf("want damage and no pruning, got %+v with %q", s, r.stored("data"))
	}
	r.wantContent(id, content)
	r.give(Append).Close()
	if s := r.do(false); s.Damaged {
		t.Errorf("after the repair: %+v", s.Check)
	}
}

func TestDataOfFailedFirstBackupIsPruned(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	g := r.give(Append)
	r.upload(g, "data", []byte("a part"))
	g.Close()
	must(t, g.files.Put(t.Context(), repo+"/data/00/."+hash(nil)+"123", []byte("temporary")))
	storetest.Create(t, r.cfg.Store, r.cfg.Proposer, &store.Repository{Path: repo, Backup: attempt(os.ErrClosed)})
	if s := r.do(regular(new(r.summary(repo)), time.Now()).prune); s.Backup.Error == "" || len(r.stored("data")) > 0 {
		t.Errorf("%+v with %q, want the failure and no data", s, r.stored("data"))
	}
}

func TestRegularWork(t *testing.T) {
	now := time.Now()
	ago := func(hours time.Duration, err string) store.Attempt {
		return store.Attempt{At: now.Add(-hours * time.Hour), Error: err}
	}
	for name, c := range map[string]struct {
		r     store.Repository
		hours time.Duration
		prune bool
	}{
		"new":             {store.Repository{Backup: ago(0, "")}, 1, false},
		"unchanged":       {store.Repository{Backup: ago(50, ""), Prune: ago(40, ""), Check: ago(4, "")}, 20, false},
		"changed":         {store.Repository{Backup: ago(1, ""), Prune: ago(20, ""), Check: ago(4, "")}, 4, true},
		"busy for long":   {store.Repository{Backup: ago(1, ""), Prune: ago(90, ""), Check: ago(25, "")}, -1, false},
		"damaged":         {store.Repository{Backup: ago(1, ""), Prune: ago(40, ""), Check: ago(4, "x"), Damaged: true}, 20, false},
		"unreachable":     {store.Repository{Check: ago(0, "x")}, 1, false},
		"not pruned":      {store.Repository{Prune: ago(0, "x"), Check: ago(4, "")}, 1, true},
		"clock was ahead": {store.Repository{Check: ago(-9000, "")}, 0, false},
	} {
		c.r.CreatedAt, c.r.Newest.ID = now, "id"
		if j := regular(&c.r, now); j.due.Sub(now) != c.hours*time.Hour || j.prune != c.prune {
			t.Errorf("%s: prune=%v in %v", name, j.prune, j.due.Sub(now))
		}
	}
}
