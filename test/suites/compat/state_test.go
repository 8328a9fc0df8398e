package compat

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/test/support/stored"
)

// fixtures were written by meshd 8b1f74e5, the last release of level 1, as the only manager of a lab. Never regenerate them.
//
//	raft          a snapshot with the service shop, its secret, its certificate and 262 removed nodes,
//	              and a log that adds the same for blog, and 8 removed nodes
//	swarm.backup  a backup of the same state
//	removed.txt   the IDs of the removed nodes
//	files.txt     the keys of the files, with the SHA-256 of their values
const fixtures = "testdata/8b1f74e5/"

// fixtureNode is the ID of that manager.
const fixtureNode = "basixij296sqge7nu2uvpb3t1"

// checkState compares a store with the fixtures.
func checkState(t *testing.T, s *store.Store, level store.Level) {
	t.Helper()
	s.View(func(v *store.View) {
		if v.Level() != level {
			t.Errorf("level %d, want %d", v.Level(), level)
		}
		for id := range strings.FieldsSeq(string(must(os.ReadFile(fixtures + "removed.txt")))) {
			if !v.Blocked(id) {
				t.Errorf("removed node %s is not blocked", id)
			}
		}
		var files, secrets []string
		for _, f := range v.Files() {
			files = append(files, fmt.Sprintf("%s %x\n", f.Key, sha256.Sum256(must(f.Value()))))
		}
		slices.Sort(files)
		if got, want := strings.Join(files, ""), string(must(os.ReadFile(fixtures+"files.txt"))); got != want {
			t.Errorf("files:\n%swant\n%s", got, want)
		}
		for _, secret := range v.Secrets() {
			secrets = append(secrets, string(secret.Spec.Data))
		}
		for _, name := range []string{"shop", "blog"} {
			if service := v.ServiceByName(name); service == nil || v.Spec(service.ID, service.SpecVersion) == nil || !slices.Contains(secrets, "sesame-"+name) {
				t.Errorf("the service %s, its template or its secret is missing", name)
			}
		}
	})
}

// recordedBy is a time soon after the fixtures in this file and in volumes_test.go were written.
var recordedBy = time.Date(2027, 1, 2, 0, 0, 0, 0, time.UTC)

// testRaft calls verify for the raft state of a fixture, again at the newest level, and after each way of restarting.
func testRaft(t *testing.T, fixture, id string, level store.Level, verify func(*testing.T, *store.Store, store.Level)) {
	root := t.TempDir()
	dir := node.Dir(filepath.Join(root, "meshd")).Raft()
	check(os.CopyFS(dir, os.DirFS(fixture+"raft")))
	var cluster *store.Cluster
	withRaft(t, dir, id, nil, func(s *store.Store, _ store.Proposer) {
		stored.Allowed{}.Check(t, stored.InBackup(t, must(os.ReadFile(fixture+"swarm.backup"))), objectsOf(t, s))
		verify(t, s, level)
		s.View(func(v *store.View) { cluster = v.Cluster() })
	})
	m := newManager(t, root, id, cluster)
	m.engine.hostname = "node1"
	m.start(rpctest.New())
	m.afterEachRestart(func() { verify(t, m.manager.Store(), store.Capability) })
}

// testBackup calls verify for the backup of a fixture, and for a backup of the restored cluster.
func testBackup(t *testing.T, fixture string, level store.Level, verify func(*testing.T, *store.Store, store.Level)) {
	read := func(file []byte, level store.Level) *store.Store {
		t.Helper()
		if want := fmt.Sprintf("meshd backup %d\n", level); !bytes.HasPrefix(file, []byte(want)) {
			t.Fatalf("the backup begins with %.15q, want %q", file, want)
		}
		s := readBackup(t, file)
		verify(t, s, level)
		return s
	}
	m := restore(t, read(must(os.ReadFile(fixture+"swarm.backup")), level))
	m.awaitLevel(store.Capability)
	var file bytes.Buffer
	check(cluster.Write(&file, m.manager.Store(), version))
	read(file.Bytes(), store.Capability)
}

func testFixture(t *testing.T, fixture, id string, level store.Level, verify func(*testing.T, *store.Store, store.Level)) {
	t.Parallel()
	at(t, recordedBy, func(t *testing.T) { testRaft(t, fixture, id, level, verify) })
	at(t, recordedBy, func(t *testing.T) { testBackup(t, fixture, level, verify) })
}

func TestStateOfLevelOne(t *testing.T) { testFixture(t, fixtures, fixtureNode, 1, checkState) }
