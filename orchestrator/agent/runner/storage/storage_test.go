package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestSharedData(t *testing.T) {
	dir := t.TempDir()
	file, below := filepath.Join(dir, "app.conf"), filepath.Join(dir, "pg")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	bind := func(source string, writable bool) container.MountPoint {
		return container.MountPoint{Type: mount.TypeBind, Source: source, RW: writable}
	}
	volume := func(name string) container.MountPoint {
		return container.MountPoint{Type: mount.TypeVolume, Name: name, RW: true} // plugins give no path before the start
	}
	for _, tc := range []struct {
		a, b container.MountPoint
		want string
	}{
		{volume("data"), volume("data"), "volume data"},
		{volume("data-1"), volume("data-2"), ""},
		{volume("data"), bind("/", true), ""},
		{bind(dir, true), bind(dir, true), "directory " + dir},
		{bind(dir, true), bind(below, true), "directory " + below},
		{bind(below, true), bind(below+"2", true), ""},
		{bind(dir, true), bind(dir, false), ""},
		{bind(file, true), bind(file, true), ""},
	} {
		for _, pair := range [][]container.MountPoint{{tc.a, tc.b}, {tc.b, tc.a}} {
			if got := sharedData(pair[:1], pair[1:]); got != tc.want {
				t.Errorf("%+v: got %q, want %q", pair, got, tc.want)
			}
		}
	}
}

func TestOnlyProjectsKeepDataInMemory(t *testing.T) {
	for written, want := range map[string]bool{"./db": true, "~/db": true, "/dev/shm/db": false, "": false} {
		v := volume.Volume{
			Driver: "local", Labels: map[string]string{label.Directory: written},
			Options: map[string]string{"type": "none", "o": "bind", "device": "/dev/shm/db"},
		}
		var got protocol.Volume
		if describeStorage(&got, v); got.Remote == want {
			t.Errorf("the directory %q is guarded: %v, want %v", written, !got.Remote, want)
		}
	}
}
