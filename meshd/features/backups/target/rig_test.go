package target

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/restic/restictest"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
	"github.com/meshd/meshd/test/support/long"
)

const (
	repo     = "data+db"
	password = "öffne dich, Sesam"
)

// rig is the leader of a cluster with a target.
type rig struct {
	*Server
	t      testing.TB
	target store.BackupTarget
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

// newCluster returns the server of a cluster without a target.
func newCluster(t testing.TB) *Server {
	s, p := storetest.New()
	c := &store.Cluster{}
	c.ID, c.Level = store.NewID(), store.Floor
	storetest.Create(t, s, p, c)
	v := New(Config{NodeID: "leader", Store: s, Proposer: p, Confirm: context.Cause, Restic: restictest.Program(t), Log: slog.New(slog.DiscardHandler)})
	if v.secret.cost != chosenCost {
		t.Fatalf("scrypt has the cost %d, want %d", v.secret.cost, chosenCost)
	}
	v.secret.cost = long.Size(randomCost, chosenCost)
	return v
}

func newRig(t testing.TB, target store.BackupTarget) rig {
	target.Password = password
	r := rig{newCluster(t), t, target}
	_, err := r.Set(t.Context(), target, Consent{})
	must(t, err)
	return r
}

func inFolder(t testing.TB) rig { return newRig(t, store.BackupTarget{Folder: t.TempDir()}) }

func (r rig) give(access Access) *Grant {
	r.t.Helper()
	g, err := r.Grant(r.t.Context(), repo, "worker", access)
	must(r.t, err)
	r.t.Cleanup(g.Close)
	return g
}

// request sends a request of a node.
func request(g *Grant, node, method, file string, body []byte) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(bulk.WithCaller(context.Background(), node), http.MethodGet, g.URL, bytes.NewReader(body))
	r.Method = method
	r.URL.Path += file
	g.server.ServeHTTP(w, r)
	return w
}

func (r rig) upload(g *Grant, kind string, data []byte) (id string) {
	r.t.Helper()
	if w := request(g, "worker", http.MethodPost, kind+"/"+hash(data), data); w.Code != http.StatusOK {
		r.t.Fatalf("upload: %s %v", w.Body, g.Err())
	}
	return hash(data)
}

func backupOf(id, lineage string) Backup {
	return Backup{VolumeBackup: store.VolumeBackup{ID: id, Time: time.Now(), Lineage: lineage}, Volume: "data", Service: "db"}
}

// add adds a backup without any data.
func (r rig) add(lineage string) (id string) {
	g := r.give(Append)
	defer g.Close()
	id = r.upload(g, "snapshots", g.master.seal("snapshot"))
	must(r.t, g.Accept(r.t.Context(), backupOf(id, lineage)))
	return id
}

// backUp lets restic back up a file with random content.
func (r rig) backUp() (id, content string) {
	content = rand.Text()
	return r.save(content), content
}

func (r rig) save(content string) (id string) {
	long.SkipShort(r.t)
	g := r.give(Append)
	defer g.Close()
	file := filepath.Join(r.t.TempDir(), "file")
	must(r.t, os.WriteFile(file, []byte(content), 0o600))
	out, err := g.run(r.t.Context(), "backup", "--quiet", file)
	must(r.t, err)
	var summary struct {
		ID string `json:"snapshot_id"`
	}
	must(r.t, json.Unmarshal(out[bytes.LastIndexByte(out, '{'):], &summary))
	must(r.t, g.Accept(r.t.Context(), backupOf(summary.ID, "")))
	return summary.ID
}

func (r rig) wantContent(id, content string) {
	r.t.Helper()
	g := r.give(Read)
	defer g.Close()
	if out, err := g.run(r.t.Context(), "dump", "--no-lock", "--no-cache", id, "/"); err != nil || !bytes.Contains(out, []byte(content)) {
		r.t.Fatalf("the backup lacks its content: %v", err)
	}
}

// alone returns a command of restic that works without meshd.
func (r rig) alone(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.t.Context(), r.cfg.Restic.Path, append([]string{"--no-cache"}, args...)...)
	cmd.Env = []string{"RESTIC_PASSWORD=" + password, "RESTIC_REPOSITORY=" + r.target.Folder + "/" + repo}
	if s := r.target.S3; s != nil {
		cmd.Env = append(cmd.Env, "RESTIC_REPOSITORY=s3:"+s.Endpoint+"/"+s.Bucket+"/"+s.Folder+"/"+repo,
			"AWS_ACCESS_KEY_ID="+s.AccessKey, "AWS_SECRET_ACCESS_KEY="+s.SecretKey, "AWS_DEFAULT_REGION="+s.Region)
	}
	return cmd
}

// stored returns the files of a kind in the target.
func (r rig) stored(kind string) []string {
	names, err := newTarget(r.target).names(r.t.Context(), repo+"/"+kind+"/", maxFiles)
	must(r.t, err)
	return names
}

func (r rig) keepOne() {
	one, _ := schedule.Parse("1")
	must(r.t, r.Expire(r.t.Context(), repo, one))
}

func (r rig) wantList(want ...string) {
	r.t.Helper()
	list, err := r.List(r.t.Context(), repo)
	var ids []string
	for _, b := range list {
		ids = append(ids, b.ID)
	}
	if strings.Join(ids, " ") != strings.Join(want, " ") || err != nil || len(r.stored("snapshots")) != len(want) {
		r.t.Fatalf("backups %.8s with %d snapshots, want %.8s (%v)", ids, len(r.stored("snapshots")), want, err)
	}
}

// do checks or prunes, and returns the summary.
func (r rig) do(prune bool) store.Repository {
	(&upkeep{server: r.Server}).try(r.t.Context(), job{repository: new(r.summary(repo)), prune: prune})
	return r.summary(repo)
}
