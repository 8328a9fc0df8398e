package compat

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/meshd/meshd/meshd/backup"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// levelTwo has the raft log and a backup of meshd d37aca29, the last release of level 2, as the only manager of a lab with two nodes.
// The volumes of the services shop and blog were backed up, and that of shop was then moved to node2. Never regenerate them.
const levelTwo, levelTwoNode = "testdata/d37aca29/", "bb26krw0d6fg78od8xe245qor"

// levelThree has the same of meshd f13c2b28, the last release of level 3, as the only node of a lab. The stack shop has a volume with a
// backup, a sleeping service, a silenced problem, grants, a user and a trust. There is a channel and a floating address.
// Never regenerate them.
const levelThree, levelThreeNode = "testdata/f13c2b28/", "05tsarel73itaspalzoo2f3e2"

// checkVolumes checks that the volumes still have their owners and their backups.
func checkVolumes(t *testing.T, s *store.Store, level store.Level) {
	t.Helper()
	s.View(func(v *store.View) {
		if v.Level() != level || len(v.Repositories()) != 2 {
			t.Errorf("level %d and %d repositories, want %d and 2", v.Level(), len(v.Repositories()), level)
		}
		for _, r := range v.Repositories() {
			if !slices.ContainsFunc(v.VolumesNamed(r.Volume), func(c *store.Volume) bool {
				return c.Hostname == "node2" && !c.Stale && slices.Contains(c.Services, r.Service) && c.Lineage() == r.Newest.Lineage
			}) {
				t.Errorf("service %s has no volume on node2 with the lineage of its backup, %s", r.Service, r.Newest.Lineage)
			}
		}
	})
}

// checkWhole checks that a store has all objects of the backup in dir, with the same values in all their fields.
func checkWhole(t *testing.T, s *store.Store, dir string) {
	t.Helper()
	objects := func(r io.Reader) (out []any) {
		for d := json.NewDecoder(r); d.More(); {
			var row struct{ Body any }
			if err := d.Decode(&row); err != nil {
				t.Fatal(err)
			} else if row.Body != nil {
				out = append(out, row.Body)
			}
		}
		return out
	}
	var snapshot bytes.Buffer
	if err := s.Snapshot()(&snapshot); err != nil {
		t.Fatal(err)
	}
	_, file, _ := bytes.Cut(must(os.ReadFile(dir+"swarm.backup")), []byte("\n"))
	got, want := objects(&snapshot), objects(must(gzip.NewReader(bytes.NewReader(file))))
	if len(got) != len(want) {
		t.Errorf("%d objects, want %d", len(got), len(want))
	}
	for _, w := range want {
		if !slices.ContainsFunc(got, func(g any) bool { return reflect.DeepEqual(g, w) }) {
			t.Errorf("missing or changed: %v", w)
		}
	}
}

func TestStateOfLevelTwo(t *testing.T) {
	testFixture(t, levelTwo, levelTwoNode, store.LevelKinds, checkVolumes)
}

func TestStateOfLevelThree(t *testing.T) {
	testFixture(t, levelThree, levelThreeNode, store.LevelMarks, func(t *testing.T, s *store.Store, level store.Level) {
		s.View(func(v *store.View) {
			if v.Level() != level || v.TrustByName("github-shop") == nil || v.Stack("shop") == nil || len(v.Repositories()) != 1 {
				t.Errorf("level %d, want %d with the trust, the grants and the backup of shop", v.Level(), level)
			}
		})
	})
}

// testFixture opens a backup and the raft state beside it. It checks the latter again after the level has risen.
func testFixture(t *testing.T, fixture, node string, level store.Level, check func(*testing.T, *store.Store, store.Level)) {
	_, s, err := backup.Read(bytes.NewReader(must(os.ReadFile(fixture + "swarm.backup"))))
	if err != nil {
		t.Fatal(err)
	}
	checkWhole(t, s, fixture)
	check(t, s, level)

	dir := filepath.Join(t.TempDir(), "raft")
	if err := os.CopyFS(dir, os.DirFS(fixture+"raft")); err != nil {
		t.Fatal(err)
	}
	s, raft, stop := openRaft(t, dir, node)
	checkWhole(t, s, fixture)
	check(t, s, level)
	storetest.Do(t, s, raft, func(tx *store.Tx) {
		next := *tx.Node(node)
		next.Description = store.WithVersion(next.Description, "1.2.3")
		tx.Update(&next)
	})
	awaitMigration(t, s)
	if err := raft.Snapshot(); err != nil {
		t.Fatal(err)
	}
	stop()
	s, _, _ = openRaft(t, dir, node)
	check(t, s, store.Capability)
}
