package containerspec

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/test/support/need"
)

func TestReplaceEngineSocket(t *testing.T) {
	need.Root(t)
	const engineGroup, apiGroup = 998, 997
	dir := t.TempDir()
	engine, api := filepath.Join(dir, "engine.sock"), filepath.Join(dir, "meshd.sock")
	for path, gid := range map[string]int{engine: engineGroup, api: apiGroup} {
		l, err := net.Listen("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if err := os.Chown(path, -1, gid); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name, source, user string
		kind               mount.Type
		labels             map[string]string
		groups             []string
		want               string
		wantGroups         []string
	}{
		{name: "usual", source: "/var/run/docker.sock", want: api},
		{name: "short", source: "/run/docker.sock", want: api},
		{name: "not clean", source: "/var/run//docker.sock", want: api},
		{name: "other file", source: "/run/containerd.sock", want: "/run/containerd.sock"},
		{name: "volume", kind: mount.TypeVolume, source: "/run/docker.sock", want: "/run/docker.sock"},
		{name: "engine's own", source: "/run/docker.sock", labels: map[string]string{"mesh.engine-socket": "true"}, groups: []string{"998"}, want: engine, wantGroups: []string{"998"}},
		{name: "in the group", source: "/run/docker.sock", groups: []string{"998"}, want: api, wantGroups: []string{"998", "997"}},
		{name: "user's group", source: "/run/docker.sock", user: "65534:998", want: api, wantGroups: []string{"997"}},
		{name: "another group", source: "/run/docker.sock", user: "65534:12", groups: []string{"44"}, want: api, wantGroups: []string{"44"}},
	} {
		if c.kind == "" {
			c.kind = mount.TypeBind
		}
		spec := &swarm.ContainerSpec{Labels: c.labels, User: c.user, Mounts: []mount.Mount{{Type: c.kind, Source: c.source, Target: "/var/run/docker.sock"}}}
		h := &container.HostConfig{Mounts: spec.Mounts, GroupAdd: c.groups}
		task := agent.Task{}
		task.Task.Spec.ContainerSpec = spec
		if err := ReplaceEngineSocket(task, h, engine, api); err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if got := h.Mounts[0].Source; got != c.want || !slices.Equal(h.GroupAdd, c.wantGroups) {
			t.Errorf("%s: %s for groups %v, want %s for %v", c.name, got, h.GroupAdd, c.want, c.wantGroups)
		}
		if spec.Mounts[0].Source != c.source {
			t.Errorf("%s: the task's own spec was changed", c.name)
		}
	}
	if got, err := groupOf(api); err != nil || got != strconv.Itoa(apiGroup) {
		t.Error(got, err)
	}
}

func TestLimitEngineSocket(t *testing.T) {
	dir := t.TempDir()
	engine, api, viewer := dir+"/engine/sock", dir+"/api/sock", dir+"/viewers/shop"
	if err := errors.Join(os.Mkdir(dir+"/engine", 0o700), os.WriteFile(engine, nil, 0o600), os.Symlink("engine", dir+"/link")); err != nil {
		t.Fatal(err)
	}
	const refused = ""
	for source, want := range map[string]string{
		"/var/run/docker.sock": viewer, "/run/./docker.sock/": viewer, engine: viewer, dir + "/link/sock": viewer, dir + "/eng": dir + "/eng",
		dir: refused, dir + "/link": refused, api: refused, dir + "/viewers": refused,
	} {
		h := &container.HostConfig{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source}}}
		if err := LimitEngineSocket(h, engine, api, viewer); (err != nil) != (want == refused) || err == nil && h.Mounts[0].Source != want {
			t.Errorf("%s: got %s and error %v, want %q", source, h.Mounts[0].Source, err, want)
		}
	}
}
