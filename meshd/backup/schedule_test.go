package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// objectStore starts an S3 server and returns a folder in one of its buckets. `make object-store` builds the server.
func objectStore(t *testing.T) ObjectStore {
	t.Helper()
	program, err := filepath.Abs("../../build/s3/versitygw")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(program); err != nil {
		t.Skip("no S3 server: make object-store")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	l.Close()
	data, side := t.TempDir(), t.TempDir()
	if err := os.Mkdir(filepath.Join(data, "backups"), 0o755); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	server := exec.Command(program, "--access", "reader", "--secret", "sec/ret+", "--port", addr, "--region", "eu-test-1", "posix", "--sidecar", side, data)
	server.Stdout, server.Stderr = &log, &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		if t.Failed() {
			t.Log(log.String())
		}
	})
	for range 100 {
		resp, err := http.Get("http://" + addr)
		if err == nil {
			resp.Body.Close()
			return ObjectStore{
				Endpoint: "http://" + addr, Region: "eu-test-1", Bucket: "backups", Folder: "odd +&=%?ü'()*$,;:@!~ name/of a folder", AccessKey: "reader", SecretKey: "sec/ret+",
			}
		}
		time.Sleep(100 * time.Millisecond) //nolint:forbidigo // another process starts
	}
	t.Fatalf("the S3 server does not answer: %s", log.String())
	return ObjectStore{}
}

// Each target keeps the newest backups of a schedule, and does not touch other files.
func TestTargets(t *testing.T) {
	public, err := os.ReadFile("testdata/ssh.pub")
	if err != nil {
		t.Fatal(err)
	}
	s := state(t)
	for name, open := range map[string]func(*testing.T) Schedule{
		"folder": func(t *testing.T) Schedule { return Schedule{Folder: t.TempDir()} },
		"bucket": func(t *testing.T) Schedule { o := objectStore(t); return Schedule{S3: &o} },
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t)
			b.ID, b.Keep, b.Every, b.Recipients = store.NewID(), 2, time.Hour, string(public)
			if err := Check(b); err != nil {
				t.Fatal(err)
			}
			to := targetOf(b)
			now := time.Now()
			others := []string{
				fileName(store.NewID(), now.Add(-time.Hour)), fileName(b.ID, now.Add(-time.Hour)) + ".mine", "meshd-" + b.ID + "-notes.backup",
			}
			for _, other := range others {
				if err := to.put(t.Context(), other, []byte("x")); err != nil {
					t.Fatal(err)
				}
			}
			var written []string
			for i := range 4 {
				file, _, err := writeTo(t.Context(), to, b, s, "", now.Add(time.Duration(i)*time.Second))
				if err != nil {
					t.Fatal(err)
				}
				written = append(written, file)
			}
			left, err := to.list(t.Context(), "meshd-")
			want := append(slices.Clone(others), written[2:]...)
			slices.Sort(left)
			if slices.Sort(want); err != nil || !slices.Equal(left, want) {
				t.Errorf("left are %q, want %q (%v)", left, want, err)
			}
			if err := to.remove(t.Context(), "none"); err != nil {
				t.Errorf("a file that does not exist: %v", err)
			}
		})
	}
}

func TestObjectStoreErrors(t *testing.T) {
	good := objectStore(t)
	for want, change := range map[string]func(*ObjectStore){
		"NoSuchBucket":          func(o *ObjectStore) { o.Bucket = "none" },
		"SignatureDoesNotMatch": func(o *ObjectStore) { o.SecretKey = "wrong" },
	} {
		o := good
		change(&o)
		err := newBucket(o).put(t.Context(), "x", nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), good.SecretKey) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// The leader writes the backups that are due, records the results, and retries after an error.
func TestSchedules(t *testing.T) {
	public, err := os.ReadFile("testdata/ssh.pub")
	if err != nil {
		t.Fatal(err)
	}
	s := state(t)
	missing := filepath.Join(t.TempDir(), "not mounted")
	err = store.Transact(t.Context(), s, s.Local(), func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.Backups = []Schedule{
			{ID: "a", Every: time.Hour, Recipients: string(public), Folder: t.TempDir()},
			{ID: "b", Every: time.Hour, Recipients: string(public), Folder: missing},
		}
		tx.Update(&next)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	l := NewSchedules(SchedulesConfig{Store: s, Proposer: s.Local(), NodeID: "node1", Log: slog.New(slog.DiscardHandler)})
	if _, err := l.Round(context.Background()); err != nil {
		t.Fatal(err)
	}
	all := All(s)
	if a := all[0].Last; a.Error != "" || a.Size == 0 || a.Node != "node1" || !isFileOf("a", a.File) {
		t.Errorf("%+v", a)
	}
	if b := all[1].Last; !strings.Contains(b.Error, "no such file") || !b.Written.IsZero() || b.Tried.IsZero() {
		t.Errorf("%+v", b)
	}
	again, err := l.Round(context.Background())
	if in := time.Until(again); err != nil || in > retryAfter || in < retryAfter/2 {
		t.Errorf("the next round is in %v: %v", in, err)
	}
	if !Due(all[0]).After(time.Now().Add(time.Hour / 2)) {
		t.Error("a backup that was written is due again")
	}
}

func TestCheck(t *testing.T) {
	public, err := os.ReadFile("testdata/ssh.pub")
	if err != nil {
		t.Fatal(err)
	}
	good := ObjectStore{Endpoint: "https://s3.example.com", Region: "x", Bucket: "b", Folder: "a/b", AccessKey: "k", SecretKey: "s"}
	for i, change := range []func(*Schedule){
		func(b *Schedule) { b.Every = time.Second },
		func(b *Schedule) { b.Keep = -1 },
		func(b *Schedule) { b.Recipients = "" },
		func(b *Schedule) { b.Folder = "/also" },
		func(b *Schedule) { b.S3 = nil },
		func(b *Schedule) { b.S3, b.Folder = nil, "relative" },
		func(b *Schedule) { b.S3.Endpoint = "https://user:secret@s3.example.com" },
		func(b *Schedule) { b.S3.Endpoint = "s3.example.com" },
		func(b *Schedule) { b.S3.Bucket = "" },
		func(b *Schedule) { b.S3.Folder = "../other" },
		func(b *Schedule) { b.S3.SecretKey = "" },
	} {
		s3 := good
		b := Schedule{Every: time.Hour, Recipients: string(public), S3: &s3}
		if err := Check(b); err != nil {
			t.Fatal(err)
		}
		if change(&b); Check(b) == nil {
			t.Errorf("schedule %d is accepted: %s", i, fmt.Sprintf("%+v", b))
		}
	}
	if err := errors.Join(checkBucket(good)); err != nil {
		t.Error(err)
	}
}
