package compat

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/meshd/backup"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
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

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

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

// openRaft runs a manager on the state in dir until stop is called.
func openRaft(t *testing.T, dir, node string) (s *store.Store, raft *consensus.Node, stop func()) {
	t.Helper()
	keeper := certstest.Keeper(t, must(certs.NewCA()), t.TempDir(), node, certs.RoleManager)
	s, log, client := store.New(), slog.New(slog.DiscardHandler), rpc.NewClient(keeper)
	raft = must(consensus.Open(consensus.Config{
		Dir: dir, NodeID: node, Addr: "127.0.0.1:2377", Store: s, Server: rpc.NewServer(rpc.Config{Keeper: keeper, Logger: log}),
		Client: client, Fatal: func(err error) { t.Error(err) }, Logger: log,
	}))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = raft.Run(ctx) })
	running.Go(func() { _ = admission.NewLevels(s, raft, log).Run(ctx) })
	stop = func() { cancel(); running.Wait(); client.Close() }
	t.Cleanup(stop)
	if err := raft.Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	return s, raft, stop
}

func awaitMigration(t *testing.T, s *store.Store) {
	t.Helper()
	storetest.Until(t, s, "the state is migrated", func(v *store.View) bool {
		tx := &store.Tx{View: v}
		return v.Level() == store.Capability && tx.Migrate() == nil && tx.Len() == 0
	})
}

func TestRaftStateOfLevelOne(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	if err := os.CopyFS(dir, os.DirFS(fixtures+"raft")); err != nil {
		t.Fatal(err)
	}
	s, raft, stop := openRaft(t, dir, fixtureNode)
	checkState(t, s, store.LevelFirst)
	storetest.Do(t, s, raft, func(tx *store.Tx) {
		next := *tx.Node(fixtureNode)
		next.Description = store.WithVersion(next.Description, "1.2.3")
		tx.Update(&next)
	})
	awaitMigration(t, s)
	checkState(t, s, store.Capability)

	stop()
	s, raft, stop = openRaft(t, dir, fixtureNode) // replays the migration
	checkState(t, s, store.Capability)
	if err := raft.Snapshot(); err != nil {
		t.Fatal(err)
	}
	stop()
	s, _, _ = openRaft(t, dir, fixtureNode)
	checkState(t, s, store.Capability)
}

func TestBackupOfLevelOne(t *testing.T) {
	// read checks a backup, and that its format is the level.
	read := func(file []byte, level store.Level) *store.Store {
		t.Helper()
		_, s, err := backup.Read(bytes.NewReader(file))
		if want := fmt.Sprintf("meshd backup %d\n", level); err != nil || !bytes.HasPrefix(file, []byte(want)) {
			t.Fatalf("the backup begins with %.15q, want %q: %v", file, want, err)
		}
		checkState(t, s, level)
		return s
	}
	write := func(s *store.Store) []byte {
		t.Helper()
		var file bytes.Buffer
		if err := backup.Write(&file, s, "1.2.3"); err != nil {
			t.Fatal(err)
		}
		return file.Bytes()
	}
	s := read(must(os.ReadFile(fixtures+"swarm.backup")), store.LevelFirst)
	must(admission.Restore(t.Context(), admission.RestoreConfig{
		Store: s, Description: store.WithVersion(swarm.NodeDescription{Hostname: "new"}, "1.2.3"), Addr: "192.0.2.1:2377",
	}))
	read(write(s), store.LevelFirst)
	for done := false; !done; {
		storetest.Do(t, s, s.Local(), func(tx *store.Tx) { done = !tx.RaiseLevel(nil) && tx.Migrate() == nil && tx.Len() == 0 })
	}
	read(write(s), store.Capability)
}
