package disk_test

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes/disk"
	"github.com/meshd/meshd/orchestrator/volumes/disk/disktest"
	"github.com/meshd/meshd/orchestrator/volumes/mark"
)

func TestOnlyTheMarkedVolumeIsUsed(t *testing.T) {
	bound := filepath.Join(t.TempDir(), "disk")
	must(t, os.Mkdir(bound, 0o755))
	for _, spec := range []disk.Spec{{}, {Options: map[string]string{"type": "none", "o": "bind", "device": bound}}} {
		m, ctx := disktest.New(t), t.Context()
		must(t, m.Engine.CreateVolume(ctx, "data", spec))
		want := m.Node.Mark(ctx, "data")
		start := func() error { return m.Node.Admit(ctx, []protocol.TaskVolume{{Name: "data", Mark: want}}, true) }
		v, err := m.Node.OpenMarked(ctx, "data", want)
		must(t, err)
		if files, _ := os.ReadDir(v.Dir); len(files) > 0 || m.Node.Mark(ctx, "data") != want {
			t.Errorf("the volume has the files %v, or its mark has changed", files)
		}

		unmounted := cmp.Or(spec.Options["device"], filepath.Dir(v.Dir))
		must(t, os.Rename(unmounted, unmounted+".away"))
		refused(t, "start without the volume", start(), errdefs.ErrUnavailable)
		must(t, os.MkdirAll(v.Dir, 0o755))
		m.Node.Mark(ctx, "data")
		refused(t, "start with a new volume", start(), errdefs.ErrUnavailable)
		refused(t, "backup of a new volume", errorOf(m.Node.OpenMarked(ctx, "data", want)), errdefs.ErrFailedPrecondition)

		must(t, os.RemoveAll(unmounted))
		must(t, os.Rename(unmounted+".away", unmounted))
		must(t, start())
		if got, err := m.Node.Report(ctx, []protocol.Volume{{Name: "data"}}); err != nil || got.Volumes[0].Mark != want {
			t.Errorf("report: %v, %v; want the mark %s", got, err, want)
		}
	}
}

func TestDiskReturnsAfterAnInstall(t *testing.T) {
	m, ctx := disktest.New(t), t.Context()
	op := operation("op1", "", "b", "data")
	must(t, m.Node.Fill(ctx, op.ID, "data", disk.Size{}, func(context.Context, disk.Volume) error { return nil }))
	must(t, errorOf(m.Client.Install(ctx, op, nil, nil)))
	home := filepath.Dir(m.Engine.Dir("data"))
	must(t, os.Rename(home, home+".away"))
	must(t, errorOf(m.Client.Discard(ctx, op, "b")))
	must(t, os.Rename(home+".away", home))
	must(t, m.Node.Admit(ctx, []protocol.TaskVolume{{Name: "data", Mark: mark.OfInstall(op.CreatedAt), Expected: true}}, true))
}
