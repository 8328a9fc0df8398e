package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/stored"
)

const archives = "testdata/releases/*.tar.gz"

// password is that of record.sh, for backups and for users of the dashboard.
const password = "correct horse battery"

// recording is an unpacked archive of record.sh, which lists its files.
type recording struct {
	dir  string
	time time.Time
	// answers are the responses of the release's own API, by path.
	answers map[string][]byte
}

// eachRecording runs a test for each archive that has a file.
func eachRecording(t *testing.T, with string, test func(*testing.T, recording)) {
	t.Parallel()
	for _, file := range must(filepath.Glob(archives)) {
		r := unpack(t, file)
		if r.has(with) {
			t.Run(strings.TrimSuffix(filepath.Base(file), ".tar.gz"), func(t *testing.T) { t.Parallel(); test(t, r) })
		}
	}
}

func unpack(t *testing.T, file string) recording {
	r := recording{dir: t.TempDir(), answers: map[string][]byte{}}
	archive := tar.NewReader(must(gzip.NewReader(bytes.NewReader(must(os.ReadFile(file))))))
	for h, err := archive.Next(); !errors.Is(err, io.EOF); h, err = archive.Next() {
		check(err)
		switch h.Typeflag {
		case tar.TypeDir:
			check(os.MkdirAll(r.path(h.Name), 0o700))
		case tar.TypeReg: // links lead to the run directory, which a reboot empties
			check(os.WriteFile(r.path(h.Name), must(io.ReadAll(archive)), 0o600))
			check(os.Chtimes(r.path(h.Name), h.ModTime, h.ModTime))
		}
	}
	r.time = must(time.Parse(time.RFC3339, r.text("time"))).Add(time.Second)
	for line := range strings.Lines(r.text("answers")) {
		path, response, _ := strings.Cut(line, " ")
		r.answers[path] = []byte(response)
	}
	return r
}

func (r recording) path(name string) string { return filepath.Join(r.dir, name) }

func (r recording) has(name string) bool {
	_, err := os.Stat(r.path(name))
	return err == nil
}

func (r recording) read(name string) []byte { return must(os.ReadFile(r.path(name))) }

// text returns the content of a file without surrounding space, or "" if there is none.
func (r recording) text(name string) string {
	if !r.has(name) {
		return ""
	}
	return strings.TrimSpace(string(r.read(name)))
}

func answer[T any](r recording, path string) (value T) {
	check(json.Unmarshal(r.answers[path], &value))
	return value
}

func (r recording) held() bool {
	return answer[swarm.Swarm](r, "/swarm").Spec.Labels[label.HoldLevel] != ""
}

// moveTarget points the cluster to the unpacked backups of volumes.
func (r recording) moveTarget(t *testing.T, s *store.Store, p store.Proposer) {
	storetest.Do(t, s, p, func(tx *store.Tx) {
		if c := *tx.Cluster(); c.BackupTarget != nil {
			moved := *c.BackupTarget
			moved.Folder, c.BackupTarget = r.path("target"), &moved
			tx.Update(&c)
		}
	})
}

func anyOf(patterns ...string) *regexp.Regexp { return regexp.MustCompile(strings.Join(patterns, "|")) }

var (
	// whileStopping is what a release may have changed between its backup and its stop.
	whileStopping = stored.Allowed{Changed: anyOf(`\.(Version\.Index|UpdatedAt)$`, `^volume\.Written`), Lost: anyOf(`^(problem|conditions)\.`)}
	// whileRunning is what the present version may change, and what the fake machines report differently.
	whileRunning = stored.Allowed{
		Changed: anyOf(`\.(Version\.Index|UpdatedAt)$`, `^cluster\.Level$`, `\.(Folder|Place)$`, `^volume\.Written`,
			`^/mesh/channels\.Error$`,      // a message that has failed may be sent again
			`^/swarm\..*HeartbeatPeriod$`), // up to 0.2, the API showed Docker's period instead of the one in use
		Lost: anyOf(`^(problem|conditions)\.`, `^(node|/nodes)\.Description\.(Engine|Platform|Resources|TLSInfo)\.`,
			`\.mesh\.hold-level$`, `^cluster\.BlockedNodes\.`, // the test releases the hold, and checkHidden checks the block
			`^node\.(AddrConfirmed|Direct)$`, `^/networks/.*\.Containers\.`, // these need a real network or engine
			`^/mesh/(addresses|devices)\.(Node|NodeID|Reason|Since|Standby\.\d+|State)$`), // no fake machine holds an address
	}
	// shownByFirst is what only the API of 0.1 shows: each address on the ingress network.
	shownByFirst = anyOf(`^/services\.Endpoint\.VirtualIPs\.`, `^/tasks\.NetworksAttachments\.`)
)

// checkAnswer compares a response of the present API with the recorded one.
func (r recording) checkAnswer(t *testing.T, m *machine, path string) {
	t.Helper()
	allowed := whileRunning
	if !r.has("swarm.backup") { // 0.1 has no backups
		allowed.Lost = anyOf(allowed.Lost.String(), shownByFirst.String())
	}
	allowed.Check(t, stored.InJSON(t, path, r.answers[path]), stored.InJSON(t, path, m.get(path)))
}

func TestLastReleaseIsRecorded(t *testing.T) {
	last := need.LastRelease(t)
	isLast := func(file string) bool { return strings.HasPrefix(unpack(t, file).text("revision"), last) }
	if !slices.ContainsFunc(must(filepath.Glob(archives)), isLast) {
		t.Errorf("the release %s has no recording: run test/suites/compat/record.sh", last)
	}
}

// TestNodes starts the manager and the worker on their files. Their containers still run.
func TestNodes(t *testing.T) {
	eachRecording(t, "node1", func(t *testing.T, r recording) { at(t, r.time, r.testNodes) })
}

func (r recording) testNodes(t *testing.T) {
	leader, worker := r.machine(t, "node1"), r.machine(t, "node2")
	withRaft(t, leader.dir.Raft(), leader.record.NodeID, leader.vault, func(s *store.Store, p store.Proposer) {
		if r.has("swarm.backup") {
			whileStopping.Check(t, stored.InBackup(t, r.read("swarm.backup")), objectsOf(t, s))
		}
		r.moveTarget(t, s, p)
		s.View(func(v *store.View) {
			for _, task := range v.TasksOnNode(worker.record.NodeID) {
				if task.Attached() {
					worker.engine.attach(task)
				}
			}
		})
	})

	network := rpctest.New()
	worker.start(network)
	<-time.After(time.Second)
	r.checkAssignments(t, worker)
	leader.start(network)
	patience.True(t, "both nodes have a session", func() bool { return leader.agent.Connected() && worker.agent.Connected() })
	if r.held() {
		leader.awaitLevel(store.Floor)
		leader.checkDefaults(true, true)
		r.checkCluster(t, leader, worker)
		leader.releaseLevel()
	}
	leader.afterEachRestart(func() { r.checkCluster(t, leader, worker) })
}

func (m *machine) releaseLevel() {
	storetest.Do(m.t, m.manager.Store(), m.manager, func(tx *store.Tx) {
		c := *tx.Cluster()
		c.Spec.Labels = maps.Clone(c.Spec.Labels)
		delete(c.Spec.Labels, label.HoldLevel)
		tx.Update(&c)
	})
}

// machine opens the files of a node, and gives its engine the containers of its tasks.
func (r recording) machine(t *testing.T, name string) *machine {
	unlockKey := ""
	if name == "node1" {
		unlockKey = r.text("unlock-key")
	}
	m := openMachine(t, r.path(name), unlockKey)
	m.engine.hostname = name
	for _, id := range r.running(m) {
		m.engine.Add(id, agent.ContainerRunning, agent.Exit{})
	}
	return m
}

// running returns the IDs of the tasks that ran on a machine.
func (r recording) running(m *machine) (ids []string) {
	for _, task := range answer[[]swarm.Task](r, "/tasks") {
		if task.NodeID == m.record.NodeID && task.Status.State == swarm.TaskStateRunning {
			ids = append(ids, task.ID)
		}
	}
	return ids
}

// checkAssignments checks that a node knows its tasks before any manager has responded.
func (r recording) checkAssignments(t *testing.T, m *machine) {
	t.Helper()
	known := fmt.Sprint(m.dataplane.View().Tasks)
	for _, id := range r.running(m) {
		if !strings.Contains(known, id) {
			t.Errorf("without a manager, the node does not know its task %s", id)
		}
	}
}

// checkCluster compares the running cluster with what the release has reported.
func (r recording) checkCluster(t *testing.T, leader, worker *machine) {
	t.Helper()
	for path := range r.answers {
		r.checkAnswer(t, leader, path)
	}
	if r.has("swarm.backup") {
		before := slices.DeleteFunc(stored.InBackup(t, r.read("swarm.backup")), leader.hasFile)
		allowed := whileRunning
		if slices.ContainsFunc(before, func(o stored.Object) bool { return o["channel.Attempts"] != nil }) { // its message is sent again
			allowed.Changed = anyOf(allowed.Changed.String(), `^channel\.(Attempts|Error|Next)$`)
		}
		allowed.Check(t, before, objectsOf(t, leader.manager.Store()))
	}
	r.checkHidden(t, leader)
	for _, m := range []*machine{leader, worker} {
		if events := m.engine.Events.All(); slices.ContainsFunc(events, func(e string) bool { return !strings.HasPrefix(e, "remove") }) {
			t.Errorf("%s has started or stopped containers: %q", m.engine.hostname, events)
		}
	}
	leader.await("the volume db has its mark", func(v *store.View) error {
		c := v.Volume("db", worker.record.NodeID)
		if c == nil || c.Mark == "" || c.Missing || !slices.Contains(c.Services, "db") {
			return fmt.Errorf("it is %+v", c)
		}
		_, err := worker.disk.OpenMarked(t.Context(), "db", c.Mark)
		return err
	})
}

// hasFile reports whether an object is a file in the form of level 1, and the store has a file with its key and content.
func (m *machine) hasFile(o stored.Object) (has bool) {
	m.manager.Store().View(func(v *store.View) {
		has = slices.ContainsFunc(v.Files(), func(f store.File) bool {
			return o["spec.RegistryAuth"] == "file:"+f.Key+":"+base64.StdEncoding.EncodeToString(must(f.Value()))
		})
	})
	return has
}

// checkHidden checks what the API does not show.
func (r recording) checkHidden(t *testing.T, m *machine) {
	t.Helper()
	m.manager.Store().View(func(v *store.View) {
		if !slices.ContainsFunc(v.Secrets(), func(s *store.Secret) bool { return s.Spec.Name == "password" && string(s.Spec.Data) == "sesame" }) {
			t.Error("no secret password has the data sesame")
		}
		if id := r.text("printed/removed-node"); !v.Blocked(id) {
			t.Errorf("the removed node %s is not blocked", id)
		}
		r.checkCredentials(t, v)
	})
}

// TestBackups restores the backup of the swarm on a new machine.
func TestBackups(t *testing.T) {
	eachRecording(t, "swarm.backup", func(t *testing.T, r recording) {
		decrypted := must(cluster.Decrypt(bytes.NewReader(r.read("swarm.backup.age")), must(cluster.WithPassphrase(password))))
		file := must(io.ReadAll(decrypted))
		at(t, r.time, func(t *testing.T) {
			s := readBackup(t, file)
			r.moveTarget(t, s, s.Local())
			m := restore(t, s)
			if r.held() {
				m.awaitLevel(store.Floor)
				m.releaseLevel()
			}
			m.awaitLevel(store.Capability)
			m.checkDefaults(true, true)
			r.checkHidden(t, m)
			for _, path := range []string{"/services", "/secrets", "/configs"} {
				r.checkAnswer(t, m, path)
			}
		})
	})
}

// readBackup reads a backup, and checks that the store has all its values.
func readBackup(t *testing.T, file []byte) *store.Store {
	t.Helper()
	_, s, err := cluster.Read(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	stored.Allowed{}.Check(t, stored.InBackup(t, file), objectsOf(t, s))
	return s
}

// TestVolumeBackups reads a file from the backup of a volume, as a node does through the leader.
func TestVolumeBackups(t *testing.T) {
	tool := need.Tool(t, "restic/restic")
	eachRecording(t, "target", func(t *testing.T, r recording) {
		s := readBackup(t, r.read("swarm.backup"))
		r.moveTarget(t, s, s.Local())
		server := target.New(target.Config{
			NodeID: "leader", Store: s, Proposer: s.Local(), Confirm: func(context.Context) error { return nil }, Log: quiet,
		})
		reported := answer[[]backupsapi.VolumeBackup](r, backupsapi.List.Path)[0]
		var path string
		s.View(func(v *store.View) { path = v.Repositories()[0].Key() })
		grant := must(server.Grant(t.Context(), path, "node", target.Read))
		defer grant.Close()
		repository := restic.Repository{Password: grant.Password, Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			req = req.Clone(bulk.WithCaller(req.Context(), "node"))
			req.URL.Path = strings.TrimPrefix(grant.URL, "http://leader") + strings.TrimPrefix(req.URL.Path, "/")
			server.ServeHTTP(w, req)
		})}
		program := restic.Program{Path: tool, Dir: t.TempDir()}
		note, err := program.Run(t.Context(), repository, "dump", "--no-lock", reported.ID, "/data/note")
		if err != nil || string(note) != "the first note" {
			t.Errorf("the backup has %q, want the first note: %v", note, err)
		}
	})
}
