package dataplane

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/need"
)

type fakePolicy struct{ fails atomic.Bool }

func (*fakePolicy) Set(policy.State) error { return nil }
func (*fakePolicy) Active() bool           { return false }

func (f *fakePolicy) Settle() error {
	if f.fails.Load() {
		return &overlay.NetworkError{VNI: 1, Err: errors.New("the map is full")}
	}
	return nil
}

func TestNothingIsAcknowledgedBeforePolicyIsInForce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, o := startDataplane(t)
		p := d.cfg.Policy.(*fakePolicy)
		p.fails.Store(true)
		d.Join(Identity{NodeID: "a"})
		d.Update(view(7))
		if err := ready(t, d, 7); err == nil {
			t.Error("the network is ready without its policy")
		}
		if _, sets := o.newest(); sets == 0 {
			t.Error("the other parts were not updated")
		}
		p.fails.Store(false)
		if err := ready(t, d, 7); err != nil {
			t.Error(err)
		}
	})
}

// closedState has a local workload with a name, and a remote one.
func closedState(name string) policy.State {
	return policy.State{IngressVNI: 1, Workloads: []*policy.Workload{
		{ID: "a", Name: name, Policy: policy.Policy{To: policy.Side{Closed: true}}, Addresses: []policy.Address{{VNI: 2, Addr: netip.MustParseAddr("10.0.0.2"), Local: true}}},
		{ID: "b", Addresses: []policy.Address{{VNI: 2, Addr: netip.MustParseAddr("10.0.0.3")}}},
	}}
}

func TestPolicyFiles(t *testing.T) {
	run, disk, log := t.TempDir(), t.TempDir(), slog.New(slog.DiscardHandler)
	files, want := newPolicyFiles(run, disk, log), closedState("db")
	check := func(when, runDir string) {
		t.Helper()
		if got, err := newPolicyFiles(runDir, disk, log).load(); err != nil || !got.Equal(want) {
			t.Errorf("%s: got %+v, %v, want %+v", when, got, err, want)
		}
	}
	files.save(want)
	check("after a restart", run)
	want.Workloads = want.Workloads[:1]
	check("after a reboot", t.TempDir())
	want = policy.State{}
	files.save(want)
	check("without a policy", run)
	if left, _ := os.ReadDir(disk); len(left) > 0 {
		t.Errorf("without a policy, %v is left", left)
	}
}

func TestFullDiskKeepsNoOutdatedPolicy(t *testing.T) {
	need.Root(t)
	disk, log := t.TempDir(), slog.New(slog.DiscardHandler)
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "nr_blocks=1"); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(disk, 0)
	files, rebooted := newPolicyFiles(t.TempDir(), disk, log), newPolicyFiles(t.TempDir(), disk, log)
	if err := errors.Join(files.save(closedState("old")), files.save(closedState("new"))); err != nil {
		t.Fatal(err)
	}
	if got, err := rebooted.load(); err == nil {
		t.Errorf("got %+v, want an error", got)
	}
	files.save(closedState("new")) // the empty file has left room
	if got, err := rebooted.load(); err != nil || got.Workloads[0].Name != "new" {
		t.Errorf("after a retry: %+v, %v", got, err)
	}
}

func TestOnlyContainersStartedByHandNeedTheDisk(t *testing.T) {
	need.Root(t)
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(disk, 0)
	files := newPolicyFiles(t.TempDir(), disk, slog.New(slog.DiscardHandler))
	if err := files.save(policy.State{}); err != nil || files.local.failing {
		t.Errorf("the disk is needed without a policy: %v", err)
	}
	if err := files.save(closedState("db")); err != nil {
		t.Errorf("with tasks only: %v", err)
	}
	byHand := closedState("debug")
	byHand.Workloads[0].Kind = policy.Container
	if files.save(byHand) == nil {
		t.Error("success, although the container would have no rules after a reboot")
	}
}
