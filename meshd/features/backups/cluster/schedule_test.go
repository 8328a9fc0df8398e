package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/meshd/features/backups/filestore/filestoretest"
	"github.com/meshd/meshd/orchestrator/store"
)

// Each target keeps the newest backups of a schedule, and does not touch other files.
func TestTargets(t *testing.T) {
	public, err := os.ReadFile("testdata/ssh.pub")
	if err != nil {
		t.Fatal(err)
	}
	s := state(t)
	for name, open := range map[string]func(*testing.T) Schedule{
		"folder": func(t *testing.T) Schedule { return Schedule{Folder: t.TempDir()} },
		"bucket": func(t *testing.T) Schedule { o := filestoretest.Bucket(t); return Schedule{S3: &o} },
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t)
			b.ID, b.Keep, b.Every, b.Recipients = store.NewID(), 2, time.Hour, string(public)
			if err := Check(b); err != nil {
				t.Fatal(err)
			}
			to := filestore.Open(b.Folder, b.S3)
			now := time.Now()
			others := []string{
				fileName(store.NewID(), now.Add(-time.Hour)), fileName(b.ID, now.Add(-time.Hour)) + ".mine", "meshd-" + b.ID + "-notes.backup",
			}
			for _, other := range others {
				if err := to.Put(t.Context(), other, []byte("x")); err != nil {
					t.Fatal(err)
				}
			}
			var written []string
			for i := range 4 {
				file, _, err := writeTo(t.Context(), to, b, s, "", now.Add(time.Duration(i)*b.Every))
				if err != nil {
					t.Fatal(err)
				}
				written = append(written, file)
			}
			left, err := list(t.Context(), to, "meshd-")
			want := append(slices.Clone(others), written[2:]...)
			slices.Sort(left)
			if slices.Sort(want); err != nil || !slices.Equal(left, want) {
				t.Errorf("left are %q, want %q (%v)", left, want, err)
			}
			if err := to.Remove(t.Context(), "none"); err != nil {
				t.Errorf("a file that does not exist: %v", err)
			}
		})
	}
}

// setSchedules replaces the schedules of a cluster.
func setSchedules(t *testing.T, s *store.Store, all ...Schedule) {
	t.Helper()
	public, err := os.ReadFile("testdata/ssh.pub")
	must(t, err)
	for i := range all {
		all[i].Recipients = string(public)
	}
	must(t, store.Transact(t.Context(), s, s.Local(), func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.Backups = all
		tx.Update(&next)
		return nil
	}))
}

// lead runs the loop of a leader until the test ends or calls stop.
func lead(t *testing.T, s *store.Store, node string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		NewSchedules(SchedulesConfig{Store: s, Proposer: s.Local(), NodeID: node, Log: slog.New(slog.DiscardHandler)}).Run(ctx)
	})
	t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// tried returns the schedule with index i once it has a result.
func tried(t *testing.T, s *store.Store, i int) Schedule {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); All(s)[i].Last.Tried.IsZero(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("schedule %d has no result", i)
		}
	}
	return All(s)[i]
}

// Successive leaders write the backups that are due, record the results, and retry only those that were not written.
func TestSchedules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, now := state(t), time.Now()
		all := []Schedule{
			{ID: "good", Every: time.Hour, Folder: t.TempDir()},
			{ID: "missing", Every: time.Hour, Folder: filepath.Join(t.TempDir(), "not mounted")},
			{ID: "unpruned", Every: time.Hour, Folder: t.TempDir(), Last: store.BackupResult{Tried: now, Written: now, Error: "not removed"}},
			{ID: "future", Every: time.Hour, Folder: t.TempDir(), Last: store.BackupResult{Tried: now.AddDate(1, 0, 0)}},
		}
		filesAfter := func(d time.Duration, want ...int) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			for i, b := range all {
				if files, _ := os.ReadDir(b.Folder); len(files) != want[i] {
					t.Errorf("after %v, %s has %d files, want %d", time.Since(now), b.ID, len(files), want[i])
				}
			}
		}
		setSchedules(t, s, all...)
		stop := lead(t, s, "node1")
		filesAfter(0, 1, 0, 0, 0)
		if r := All(s)[1].Last; !r.Failed() || !strings.Contains(r.Error, "no such file") {
			t.Errorf("%+v, want a failure", r)
		}
		must(t, os.Mkdir(all[1].Folder, 0o700))
		filesAfter(retryAfter, 1, 1, 0, 0)
		stop()
		lead(t, s, "node2")
		filesAfter(time.Hour/2, 1, 1, 0, 0)
		filesAfter(time.Hour, 2, 2, 1, 1)
		for _, b := range All(s) {
			if r := b.Last; r.Error != "" || r.Size == 0 || r.Node != "node2" || r.File != fileName(b.ID, r.Written) {
				t.Errorf("%s: %+v, want a backup by node2", b.ID, r)
			}
		}
		setSchedules(t, s)
		filesAfter(2*time.Hour, 2, 2, 1, 1)
	})
}

// An upload that hangs delays no other schedule, and the next leader repeats it.
func TestHangingUpload(t *testing.T) {
	hanging := make(chan struct{})
	o := relay(t, filestoretest.Bucket(t), func(n int32, _ http.ResponseWriter, r *http.Request) bool {
		if n == 1 {
			close(hanging)
			hang(r)
		}
		return n > 1
	})
	s, slow := state(t), Schedule{ID: "slow", Every: time.Hour, S3: &o}
	setSchedules(t, s, slow)
	stop := lead(t, s, "node1")
	select {
	case <-hanging:
	case <-time.After(time.Minute):
		t.Fatal("no upload began")
	}
	setSchedules(t, s, slow, Schedule{ID: "other", Every: time.Hour, Folder: t.TempDir()})
	tried(t, s, 1)
	stop()
	lead(t, s, "node2")
	if r := tried(t, s, 0).Last; r.Error != "" || r.Node != "node2" {
		t.Errorf("%+v, want a backup by node2", r)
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
		func(b *Schedule) { b.S3.SessionToken = "a\r\nb: c" },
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
	if err := errors.Join(filestore.Check("", &good)); err != nil {
		t.Error(err)
	}
}
