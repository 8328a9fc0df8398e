package runner

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
)

func (f *fixture) testUnmounted(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	exists := func(name string) bool { _, err := f.InspectVolume(f.ctx, name); return err == nil }
	base := f.prepare(t, runnertest.Task("base"))
	image, err := f.engine.api.ContainerCommit(f.ctx, base, client.ContainerCommitOptions{Changes: []string{"VOLUME /data /tmp"}})
	must(err)
	must(f.Remove(f.ctx, base))
	for i, mounts := range [][]mount.Mount{nil, {{Type: mount.TypeVolume, Source: "mistyped", Target: "/dta"}}} {
		task := runnertest.Task(fmt.Sprint("unmounted", i), "serve")
		task.Task.Spec.ContainerSpec.Image, task.Task.Spec.ContainerSpec.Mounts = image.ID, mounts
		id := f.run(t, task)
		res, err := f.engine.api.ContainerInspect(f.ctx, id, client.ContainerInspectOptions{})
		must(err)
		for _, m := range res.Container.Mounts {
			if m.Destination == "/data" {
				must(os.WriteFile(filepath.Join(m.Source, "table"), []byte("row"), 0o600))
			}
		}
		if found, err := f.UnmountedData(f.ctx); len(found) != 1 || !found[0].Running || len(found[0].Strays) != len(mounts) {
			t.Errorf("mounts %v: got %+v, %v; want the data in /data", mounts, found, err)
		}
		must(f.Remove(f.ctx, id))
		for _, m := range res.Container.Mounts {
			if want := mounts != nil && m.Destination != "/tmp"; exists(m.Name) != want {
				t.Errorf("mounts %v: the volume of %s exists: %v, want %v", mounts, m.Destination, !want, want)
			}
		}
	}
	if found, err := f.UnmountedData(f.ctx); len(found) != 1 || found[0].Service != "web" {
		t.Errorf("got %+v, %v; want the spared volume", found, err)
	}
}
