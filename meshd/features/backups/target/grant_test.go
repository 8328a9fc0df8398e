package target

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func contents(dir string) map[string]string {
	all := map[string]string{}
	filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
		if data, err := os.ReadFile(name); err == nil && !strings.Contains(name, "/locks/") {
			all[name] = string(data)
		}
		return nil
	})
	return all
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	snapshot := r.add("")
	g, reader, closed := r.give(Append), r.give(Read), r.give(Append)
	closed.Close()
	old, body := r.upload(g, "data", []byte("old")), []byte("new")
	for range maxSnapshots {
		r.upload(g, "snapshots", g.master.seal("first pass"))
	}
	before := contents(r.target.Folder)
	for _, c := range []struct {
		g                  *Grant
		node, method, file string
	}{
		{g, "other", "GET", "config"},
		{closed, "worker", "GET", "config"},
		{reader, "worker", "POST", "data/" + hash(body)},
		{g, "worker", "POST", "data/" + old},
		{g, "worker", "POST", "config"},
		{g, "worker", "POST", "keys/" + hash(body)},
		{g, "worker", "POST", "snapshots/" + hash(body)},
		{g, "worker", "DELETE", "data/" + old},
		{g, "worker", "DELETE", "snapshots/" + snapshot},
		{g, "worker", "GET", "data/../../" + markerFile},
		{g, "worker", "GET", "keys/" + filepath.Base(r.stored("keys")[0])},
	} {
		if w := request(c.g, c.node, c.method, c.file, body); w.Code/100 != 4 {
			t.Errorf("%s %s by %s: status %d", c.method, c.file, c.node, w.Code)
		}
	}
	request(g, "worker", "DELETE", "locks/"+filepath.Base(g.lock.file), nil)
	must(t, g.lock.held(t.Context()))
	wantError(t, g.Accept(t.Context(), backupOf(snapshot, "")), "has not sent")
	if !maps.Equal(before, contents(r.target.Folder)) {
		t.Error("the target has changed")
	}
	r.wantList(snapshot)
}

// No request changes a file, unless it adds one that is named by its hash.
func FuzzRequest(f *testing.F) {
	r := inFolder(f)
	f.Add("DELETE", "snapshots/"+r.add(""), []byte("bytes=5-4"))
	f.Add("POST", "../"+markerFile, []byte("bytes=1-"))
	g, before := r.give(Append), contents(r.target.Folder)
	f.Fuzz(func(t *testing.T, method, file string, body []byte) {
		request(g, "worker", method, strings.ReplaceAll(file, hash(body), ""), body)
		if !maps.Equal(before, contents(r.target.Folder)) {
			t.Error("the target has changed")
		}
		if offset, length, _ := parseRange(string(body)); offset < 0 || length < 0 {
			t.Errorf("range %d+%d", offset, length)
		}
	})
}

func TestLargeUploads(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	g := r.give(Append)
	r.upload(g, "data", make([]byte, grantMemory+1))
	announce := func(size int64) int {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w, req := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil)
		req.ContentLength = size
		g.serve(w, req, "data/"+hash(nil))
		return w.Code
	}
	if !r.large.TryAcquire(maxFile) {
		t.Fatal("the upload has kept its memory")
	}
	if announce(maxFile) == http.StatusBadRequest {
		t.Error("a body was read while other uploads had all memory")
	}
	r.upload(g, "data", []byte("small"))
	if code := announce(maxFile + 1); code != http.StatusForbidden {
		t.Errorf("status %d, want one at which restic gives up", code)
	}
	wantError(t, g.Err(), "too many files")
}

func TestStalledUploadEndsWithGrant(t *testing.T) {
	t.Parallel()
	g := inFolder(t).give(Append)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { g.serve(w, r, r.URL.Path[1:]) }))
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	must(t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "POST /data/%s HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n", hash(nil))
	idle := func() (free bool) {
		if free = g.memory.TryAcquire(grantMemory); free {
			g.memory.Release(grantMemory)
		}
		return free
	}
	eventually.True(t, "the upload begins", func() bool { return !idle() })
	g.Close()
	eventually.True(t, "the upload ends", idle)
}

func TestAcceptNeedsLockAndLeadership(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	g := r.give(Append)
	b := backupOf(r.upload(g, "snapshots", g.master.seal("x")), "")
	next := rig{New(r.cfg), t, r.target}
	next.secret.cost = r.secret.cost
	r.cfg.Confirm = func(context.Context) error { return errors.New("deposed") }
	wantError(t, g.Accept(t.Context(), b), "deposed")
	next.give(pruning) // the lock of the former leader is no obstacle
	wantError(t, g.Accept(t.Context(), b), errLockLost.Error())
	r.wantList()
}

func TestTargetMovesDuringBackup(t *testing.T) {
	t.Parallel()
	r, moved := inFolder(t), t.TempDir()
	must(t, os.CopyFS(moved, os.DirFS(r.target.Folder)))
	g := r.give(Append)
	_, err := r.Set(t.Context(), store.BackupTarget{Folder: moved}, Consent{})
	must(t, err)
	wantError(t, g.Accept(t.Context(), backupOf(r.upload(g, "snapshots", g.master.seal("x")), "")), "has changed")
}

func TestLockIsRenewedWhileItIsRemoved(t *testing.T) {
	t.Parallel()
	g := inFolder(t).give(Append)
	pruner, renewed := lock{repository: g.repository, holder: holder{Exclusive: true}}, false
	wantError(t, pruner.acquire(t.Context(), func(holder) (alive bool) {
		must(t, g.lock.renew(t.Context()))
		alive, renewed = renewed, true
		return alive
	}), "has locked it")
}

func TestLocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := inFolder(t)
		other := newRig(t, r.target)
		g := r.give(Append)
		time.Sleep(2*staleLock + time.Second)
		wantError(t, r.prune(t.Context(), store.Repository{Path: repo}), errBusy.Error())
		wantError(t, other.prune(t.Context(), store.Repository{Path: repo}), "has locked it")
		g.end(nil) // as in a crash, the lock stays
		time.Sleep(staleLock)
		pruner := other.give(pruning)
		_, err := r.Grant(t.Context(), repo, "worker", Append)
		wantError(t, err, "has locked it")

		given := make(chan *Grant, 2)
		go func() { given <- other.give(Append) }()
		if synctest.Wait(); len(given) > 0 || pruner.cause() != nil {
			t.Error("a backup does not wait for the pruning")
		}
		pruner.onEnd(pruner.Close)
		other.give(Read)
		<-given
	})
}

// meshd and a user's restic respect each other's locks.
func TestLocksOfRestic(t *testing.T) {
	t.Parallel()
	r := inFolder(t)
	g := r.give(Append)
	wantError(t, r.alone("prune").Run(), "exit status 11")
	g.Close()
	cmd := r.alone("backup", "--stdin")
	_, err := cmd.StdinPipe()
	must(t, errors.Join(err, cmd.Start()))
	t.Cleanup(func() { cmd.Wait() })
	eventually.Within(time.Minute).True(t, "restic has a lock", func() bool {
		locks := r.stored("locks")
		return len(locks) == 1 && validID(filepath.Base(locks[0]))
	})
	wantError(t, r.prune(t.Context(), store.Repository{Path: repo}), "has locked it")
}
