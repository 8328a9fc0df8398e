package disk_test

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

var last = disk.Pass{Last: true}

func TestMove(t *testing.T) {
	r, op := newRig(t), operation("op1", "a", "b", "data", "log")
	r.a.write("data", "first")
	r.a.write("log", "log")
	r.b.write("log", "unrelated")
	r.a.Engine.SetUsers("data", storage.VolumeUser{Name: "by-hand", Running: true})
	refused(t, "first pass beside a container that is no task", errorOf(r.Copy(r.ctx, op, disk.Pass{}, nil)), errdefs.ErrConflict)
	r.a.Engine.SetUsers("data", storage.VolumeUser{Name: "db", TaskID: "t1", Running: true})
	successor := make(chan error)
	go func() {
		r.b.Node.Admit(r.ctx, []protocol.TaskVolume{{Name: "data", Incoming: true, Moving: true}}, false)
		successor <- r.b.Engine.CreateVolume(r.ctx, "data", storage.VolumeSpec{})
	}()
	must(t, errorOf(r.Copy(r.ctx, op, disk.Pass{}, nil)))
	must(t, <-successor)
	refused(t, "last pass beside a container", errorOf(r.Copy(r.ctx, op, last, nil)), errdefs.ErrConflict)
	refused(t, "install without a last pass", errorOf(r.Install(r.ctx, op, nil, nil)), errdefs.ErrFailedPrecondition)
	r.a.write("data", "second")
	r.a.Engine.SetUsers("data", storage.VolumeUser{Name: "db", TaskID: "t1"})
	for range 2 {
		r.b.keeps(r.deliver(op), "unrelated")
		r.b.has("data", "second")
		r.b.restart()
	}
	if v, _ := r.b.Node.Open(r.ctx, "data"); v.Labels["team"] != "shop" || r.a.protected.Load() != 1 || r.b.protected.Load() != 1 {
		t.Errorf("want the labels on the target and protection on each node, got %v, %d and %d", v.Labels, r.a.protected.Load(), r.b.protected.Load())
	}
	aside := r.setAside(op)
	if aside.Changed || r.a.protected.Load() != 0 {
		t.Errorf("want an unchanged copy without protection, got %v and %d", aside, r.a.protected.Load())
	}
	refused(t, "the old name", errorOf(r.a.Engine.InspectVolume(r.ctx, "data")), errdefs.ErrNotFound)
	r.a.write("data", "of a new service")
	r.a.keeps(r.setAside(op).Kept, "second", "log")
	r.a.has("data", "of a new service")

	refused(t, "removal of live data", r.Remove(r.ctx, store.KeptVolume{Name: "data", NodeID: "b"}), errdefs.ErrFailedPrecondition)
	r.a.Engine.SetUsers(aside.Kept[1].Name, storage.VolumeUser{TaskID: "t2"})
	refused(t, "removal of data that a task has used", r.Remove(r.ctx, aside.Kept[1]), errdefs.ErrConflict)
	for range 2 {
		must(t, r.Remove(r.ctx, aside.Kept[0]))
	}
	r.a.keeps(aside.Kept, "", "log")
}

func TestWritesAfterTheLastPass(t *testing.T) {
	r, op := newRig(t), operation("op1", "a", "b", "data")
	r.a.write("data", "first")
	r.deliver(op)
	r.a.write("data", "second")
	refused(t, "repeated last pass", errorOf(r.Copy(r.ctx, op, last, nil)), errdefs.ErrFailedPrecondition)
	if !r.setAside(op).Changed {
		t.Error("the old copy may expire although it has newer data")
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// beforeConnect calls f whenever b is about to fetch a volume.
func (r *rig) beforeConnect(f func(*http.Request)) {
	peers := r.b.Config.Peers
	r.b.Config.Peers = roundTripper(func(req *http.Request) (*http.Response, error) {
		f(req)
		return peers.RoundTrip(req)
	})
	r.b.restart()
}

func TestWritesDuringTheLastPass(t *testing.T) {
	r, op := newRig(t), operation("op1", "a", "b", "data", "log")
	r.a.write("data", "first")
	r.a.write("log", "log")
	r.beforeConnect(func(req *http.Request) {
		if req.URL.Query().Get("volume") == "log" {
			write(r.a.Engine.Dir("data"), "second")
		}
	})
	refused(t, "last pass", errorOf(r.Copy(r.ctx, op, last, nil)), errdefs.ErrConflict)
}

func TestOnlyTheTargetReads(t *testing.T) {
	r := newRig(t)
	r.a.write("data", "data")
	r.a.write("secret", "secret")
	forbidden := func(caller, query string) {
		req, _ := http.NewRequest(http.MethodGet, "http://a"+disk.PeerPath+"?"+query, nil)
		if resp, err := r.peersOf(caller).RoundTrip(req); err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusForbidden {
			t.Errorf("node %s is not refused with %s: %v", caller, query, err)
		}
	}
	r.beforeConnect(func(*http.Request) {
		forbidden("c", "operation=op1&volume=data")
		forbidden("b", "operation=op1&volume=secret")
		forbidden("b", "operation=op2&volume=data")
	})
	r.deliver(operation("op1", "a", "b", "data"))
	forbidden("b", "operation=op1&volume=data")
}

func TestLateOrders(t *testing.T) {
	r, failed := newRig(t), operation("op1", "a", "b", "data")
	r.a.write("data", "first")
	r.b.Engine.CreateVolume(r.ctx, "data", storage.VolumeSpec{})
	must(t, errorOf(r.Copy(r.ctx, failed, last, nil)))
	failed.Phase = store.OpFailed
	must(t, errorOf(r.Discard(r.ctx, failed, "b")))
	r.b.restart()
	refused(t, "late pass", errorOf(r.Copy(r.ctx, failed, last, nil)), errdefs.ErrFailedPrecondition)
	refused(t, "late install", errorOf(r.Install(r.ctx, failed, nil, nil)), errdefs.ErrFailedPrecondition)
	refused(t, "the successor's empty volume", errorOf(r.b.Node.Open(r.ctx, "data")), errdefs.ErrNotFound)
	if left := r.b.staging(); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}

	there := operation("op2", "a", "b", "data")
	r.deliver(there)
	r.b.write("data", "second")
	must(t, errorOf(r.Install(r.ctx, there, nil, nil)))
	r.a.keeps(r.deliver(operation("op3", "b", "a", "data")), "first")
	r.a.keeps(r.setAside(there).Kept)
	r.a.has("data", "second")
}

func TestNoTaskStartsWithoutItsData(t *testing.T) {
	r, op := newRig(t), operation("op1", "a", "b", "data")
	r.a.write("data", "data")
	r.a.Engine.SetUsers("data", storage.VolumeUser{Name: "by-hand"})
	r.deliver(op)
	must(t, r.b.start("data", true))
	r.b.Engine.RemoveVolume(r.ctx, "data")
	r.b.write("data", "of the image")
	refused(t, "start after a prune", r.b.start("data", false), errdefs.ErrUnavailable)
	must(t, errorOf(r.Discard(r.ctx, op, "b")))
	refused(t, "start after a prune and the end of the move", r.b.start("data", true), errdefs.ErrUnavailable)

	r.a.keeps(r.setAside(op).Kept, "data")
	r.a.restart()
	refused(t, "start on the remnant", r.a.start("data", false), errdefs.ErrUnavailable)
	report, _ := r.a.Node.Report(r.ctx, []protocol.Volume{{Name: "data"}, {Name: "other"}})
	if !slices.Equal(report.Volumes, []protocol.Volume{{Name: "other"}}) || !slices.Equal(report.MovedAway, op.Volumes) {
		t.Errorf("want the remnant to be reported as moved away, got %v", report)
	}
	r.a.Engine.SetUsers("data")
	r.a.Engine.RemoveVolume(r.ctx, "data")
	refused(t, "start after a restore of the swarm", r.a.start("data", true), errdefs.ErrUnavailable)
	must(t, r.a.start("data", false))
	must(t, r.a.start("data", true))
}

func TestVolumesThatCannotMove(t *testing.T) {
	r := newRig(t)
	bound := storage.VolumeSpec{Options: map[string]string{"o": "bind", "device": t.TempDir()}}
	r.a.Engine.CreateVolume(r.ctx, "nfs", storage.VolumeSpec{
		Options: map[string]string{"type": "nfs", "o": "password=secret", "device": ":/data"},
	})
	r.a.Engine.CreateVolume(r.ctx, "bound", bound)
	r.a.write("bound-there", "data")
	r.b.Engine.CreateVolume(r.ctx, "bound-there", bound)
	for name, class := range map[string]error{
		"nfs": errdefs.ErrNotImplemented, "bound": errdefs.ErrNotImplemented, "bound-there": errdefs.ErrNotImplemented,
		"missing": errdefs.ErrNotFound, "../volumes": errdefs.ErrInvalidArgument,
	} {
		err := errorOf(r.Copy(r.ctx, operation("op1", "a", "b", name), last, nil))
		if refused(t, name, err, class); strings.Contains(err.Error(), "secret") {
			t.Errorf("the error has a password: %v", err)
		}
	}
}

func TestCleanUpBesideTheNextMove(t *testing.T) {
	r, failed, next := newRig(t), operation("op1", "a", "b", "data"), operation("op2", "a", "b", "data")
	r.a.write("data", "data")
	must(t, errorOf(r.Copy(r.ctx, failed, disk.Pass{}, nil)))
	must(t, errorOf(r.Copy(r.ctx, next, disk.Pass{}, nil)))
	r.b.Engine.SetUsers("data", storage.VolumeUser{TaskID: "successor"})
	failed.Phase = store.OpFailed
	must(t, errorOf(r.Discard(r.ctx, failed, "b")))
	must(t, errorOf(r.SetAside(r.ctx, failed, "b")))
	if users, _ := r.b.Node.Users(r.ctx, "data"); len(users) != 1 || r.a.protected.Load() != 1 || r.b.protected.Load() != 1 {
		t.Errorf("want the successor and one protection on each node, got %v, %d and %d", users, r.a.protected.Load(), r.b.protected.Load())
	}
	r.b.keeps(r.deliver(next))
	must(t, r.b.start("data", true))
}

func TestLastPassReportsItsChecks(t *testing.T) {
	r := newRig(t)
	r.a.write("data", strings.Repeat("x", 1<<16))
	var reports, before atomic.Int32
	r.beforeConnect(func(*http.Request) { before.Store(reports.Swap(0)) })
	must(t, errorOf(r.Copy(r.ctx, operation("op1", "a", "b", "data"), last, func(p disk.Progress) {
		if p.Step == "measuring" && p.Done > 0 {
			reports.Add(1)
		}
	})))
	if before.Load() == 0 || reports.Load() == 0 {
		t.Errorf("got %d reports before the copy and %d after it, want some of both", before.Load(), reports.Load())
	}
}
