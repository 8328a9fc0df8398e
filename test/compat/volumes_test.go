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

// checkWhole checks that a store has all objects of the backup, with the same values in all their fields.
func checkWhole(t *testing.T, s *store.Store) {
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
	file := bytes.TrimPrefix(must(os.ReadFile(levelTwo+"swarm.backup")), []byte("meshd backup 2\n"))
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

func TestRaftStateOfLevelTwo(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	if err := os.CopyFS(dir, os.DirFS(levelTwo+"raft")); err != nil {
		t.Fatal(err)
	}
	s, raft, stop := openRaft(t, dir, levelTwoNode)
	checkWhole(t, s)
	checkVolumes(t, s, store.LevelKinds)
	storetest.Do(t, s, raft, func(tx *store.Tx) {
		next := *tx.Node(levelTwoNode)
		next.Description = store.WithVersion(next.Description, "1.2.3")
		tx.Update(&next)
	})
	awaitMigration(t, s)
	if err := raft.Snapshot(); err != nil {
		t.Fatal(err)
	}
	stop()
	s, _, _ = openRaft(t, dir, levelTwoNode)
	checkVolumes(t, s, store.Capability)
}

func TestBackupOfLevelTwo(t *testing.T) {
	_, s, err := backup.Read(bytes.NewReader(must(os.ReadFile(levelTwo + "swarm.backup"))))
	if err != nil {
		t.Fatal(err)
	}
	checkWhole(t, s)
	checkVolumes(t, s, store.LevelKinds)
}
