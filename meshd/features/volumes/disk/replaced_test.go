package disk_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/disk/disktest"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestReplacedDisk(t *testing.T) {
	m, ctx := disktest.New(t), t.Context()
	prepare := func(required bool) error {
		return disk.New(m.Config).Admit(ctx, []protocol.TaskVolume{{Name: "data", Expected: true, Required: required}}, false)
	}
	report := func(has []protocol.Volume, missing ...string) {
		t.Helper()
		if got, err := disk.New(m.Config).Report(ctx, has); err != nil || !slices.Equal(got.MovedAway, missing) {
			t.Fatalf("report: %v, %v; want %q to be missing", got, err, missing)
		}
	}
	must(t, m.Engine.CreateVolume(ctx, "data", storage.VolumeSpec{}))
	report([]protocol.Volume{{Name: "data"}})

	dir := filepath.Join(m.Engine.Root, "volumes")
	must(t, os.Rename(dir, dir+".unmounted"))
	must(t, os.Mkdir(dir, 0o700))
	refused(t, "before the first report", prepare(true), errdefs.ErrUnavailable)
	report([]protocol.Volume{{Name: "other"}}, "data")
	refused(t, "after it", prepare(true), errdefs.ErrUnavailable)
	must(t, prepare(false))

	must(t, os.RemoveAll(dir))
	must(t, os.Rename(dir+".unmounted", dir))
	must(t, prepare(true))

	must(t, m.Engine.RemoveVolume(ctx, "data")) // on purpose
	must(t, prepare(true))
	report(nil, "other")
}
