package runner

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/runnertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// dataRig runs the tasks of one replica.
type dataRig struct {
	*testing.T
	f *fixture
}

func (r dataRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// image returns the ID of an image whose VOLUME /etc has files.
func (r dataRig) image(version string) string {
	base := r.f.prepare(r.T, runnertest.Task("base"))
	changes := []string{"VOLUME /data /tmp /etc", "ENV VERSION=" + version}
	image, err := r.f.engine.api.ContainerCommit(r.f.ctx, base, client.ContainerCommitOptions{Changes: changes})
	r.must(err)
	r.must(r.f.Remove(r.f.ctx, base))
	return image.ID
}

func (r dataRig) run(name, image string, watch protocol.DataWatch, mounts ...mount.Mount) (string, agent.Task) {
	task := runnertest.Task(name, "serve")
	task.Task.Spec.ContainerSpec.Image, task.Task.Spec.ContainerSpec.Mounts, task.Watch = image, mounts, watch
	return r.f.run(r.T, task), task
}

func (r dataRig) mountAt(id, target string) container.MountPoint {
	res, err := r.f.engine.api.ContainerInspect(r.f.ctx, id, client.ContainerInspectOptions{})
	r.must(err)
	return res.Container.Mounts[slices.IndexFunc(res.Container.Mounts, func(m container.MountPoint) bool { return m.Destination == target })]
}

func (r dataRig) finds(id string, task agent.Task, want ...string) {
	r.Helper()
	watch, err := r.f.WatchData(r.f.ctx, id)
	r.must(err)
	if found, err := watch.Look(r.f.ctx, task.Assignment); !slices.Equal(found.Kept, want) || err != nil {
		r.Errorf("task %s keeps %q, %v; want %q", task.Task.ID, found.Kept, err, want)
	}
}

func (r dataRig) exists(volume string) bool {
	_, err := r.f.InspectVolume(r.f.ctx, volume)
	return err == nil
}

var keepsVolumes = protocol.DataWatch{Volumes: true}

func (f *fixture) testKeptVolumes(t *testing.T) {
	r := dataRig{t, f}
	first, task := r.run("first", r.image("1"), keepsVolumes)
	data, files := r.mountAt(first, "/data"), r.mountAt(first, "/etc")
	r.finds(first, task)
	r.must(os.WriteFile(data.Source+"/row", nil, 0o600))
	r.must(os.WriteFile(r.mountAt(first, "/tmp").Source+"/scratch", nil, 0o600))
	r.finds(first, task, "web.1.at.data")

	second, task := r.run("second", r.image("2"), keepsVolumes)
	if got := r.mountAt(second, "/data").Name; got != data.Name {
		t.Errorf("the next task has volume %s, want %s", got, data.Name)
	}
	if got := r.mountAt(second, "/etc").Name; !volumes.Anonymous(got) {
		t.Errorf("the task of a new image has the files of the old one, in volume %s", got)
	}
	r.finds(second, task, data.Name)
	r.must(f.Remove(f.ctx, first))
	r.must(f.Remove(f.ctx, second))
	if !r.exists(data.Name) || r.exists(files.Name) {
		t.Errorf("the data exists: %v, and the copy of the image's files: %v", r.exists(data.Name), r.exists(files.Name))
	}
	r.must(f.RemoveVolume(f.ctx, data.Name))
}

func (f *fixture) testAdoption(t *testing.T) {
	const name = "web.1.at.data"
	r := dataRig{t, f}
	id, task := r.run("upgraded", r.image("1"), protocol.DataWatch{})
	r.must(os.WriteFile(r.mountAt(id, "/data").Source+"/row", nil, 0o600))
	task.Watch = keepsVolumes
	for range 2 { // as after a restart of meshd
		r.finds(id, task, name)
	}
	if user := f.DirectoryUser(f.ctx, name); user != "web.1.upgraded" {
		t.Errorf("the volume is in use by %q, want the running task", user)
	}
	r.must(f.Remove(f.ctx, id))
	v, err := f.InspectVolume(f.ctx, name)
	r.must(err)
	_, err = os.Stat(v.Mountpoint + "/row")
	r.must(err)
	r.must(f.RemoveVolume(f.ctx, name))
}

func (f *fixture) testAnchor(t *testing.T) {
	r, dir := dataRig{t, f}, t.TempDir()
	r.must(os.Mkdir(dir+"/logs", 0o700))
	watch := protocol.DataWatch{Volumes: true, Anchor: "web.bind-mounts"}
	id, task := r.run("bound", runnertest.Image, watch, mount.Mount{Type: mount.TypeBind, Source: dir, Target: "/srv"})
	r.must(os.WriteFile(dir+"/logs/access.log.1", nil, 0o600))
	r.finds(id, task)
	r.must(os.WriteFile(dir+"/logs/meta.properties", nil, 0o600))
	r.finds(id, task, watch.Anchor)
	r.must(f.Remove(f.ctx, id))
	r.must(f.RemoveVolume(f.ctx, watch.Anchor))
}

func TestInherit(t *testing.T) {
	for _, containerd := range []string{"false", "true"} {
		t.Run("containerd="+containerd, func(t *testing.T) {
			e := newEmptyEngine(t, "--feature", "containerd-snapshotter="+containerd)
			e.importImage(t)
			dataRig{t, newFixtureOn(t, e)}.inherit()
		})
	}
}

func (r dataRig) inherit() {
	first := r.f.prepare(r.T, runnertest.Task("first", "serve"))
	p, err := r.f.Start(r.f.ctx, first)
	r.must(err)
	root := fmt.Sprintf("/proc/%d/root", p.PID)
	r.must(os.WriteFile(root+"/note", []byte("kept"), 0o600))
	r.must(os.Remove(root + "/etc/passwd"))
	r.must(r.f.Stop(r.f.ctx, first, new(1)))

	// The second task never starts, and passes on what it has got.
	second, third := r.f.prepare(r.T, runnertest.Task("second", "serve")), r.f.prepare(r.T, runnertest.Task("third", "serve"))
	r.must(r.f.Inherit(r.f.ctx, second, []string{first}))
	for range 2 { // as after a restart of meshd
		r.must(r.f.Inherit(r.f.ctx, third, []string{second, first}))
	}
	r.must(r.f.Remove(r.f.ctx, first))
	r.must(r.f.Remove(r.f.ctx, second))
	p, err = r.f.Start(r.f.ctx, third)
	r.must(err)
	root = fmt.Sprintf("/proc/%d/root", p.PID)
	note, err := os.ReadFile(root + "/note")
	_, deleted := os.Stat(root + "/etc/passwd")
	if string(note) != "kept" || !os.IsNotExist(deleted) {
		r.Errorf("the new file has %q, %v; the deleted one: %v", note, err, deleted)
	}
}
