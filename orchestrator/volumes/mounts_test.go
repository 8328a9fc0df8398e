package volumes

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestVolumesOfASlot(t *testing.T) {
	replicas := func(n uint64) swarm.ServiceMode {
		return swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &n}}
	}
	volume := func(name string) mount.Mount { return mount.Mount{Type: mount.TypeVolume, Source: name} }
	driver := func(name string, options map[string]string) mount.Mount {
		m := volume("data")
		m.VolumeOptions = &mount.VolumeOptions{DriverConfig: &mount.Driver{Name: name, Options: options}}
		return m
	}
	for _, tc := range []struct {
		name  string
		mode  swarm.ServiceMode
		mount mount.Mount
		want  string
	}{
		{"one replica", replicas(1), volume("data"), "data"},
		{"several replicas share it", replicas(3), volume("data"), ""},
		{"one for each slot", replicas(3), volume("{{.Service.Name}}-{{ .Task.Slot }}"), "db-2"},
		{"one for each task", replicas(1), volume("data-{{.Task.ID}}"), ""},
		{"one for each node", replicas(1), volume("data-{{.Node.Hostname}}"), ""},
		{"global", swarm.ServiceMode{Global: &swarm.GlobalService{}}, volume("data"), ""},
		{"a job with one task", swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}, volume("data"), "data"},
		{"anonymous", replicas(1), volume(""), ""},
		{"read-only", replicas(1), mount.Mount{Type: mount.TypeVolume, Source: "data", ReadOnly: true}, ""},
		{"a directory", replicas(1), mount.Mount{Type: mount.TypeBind, Source: "/srv"}, ""},
		{"a second disk", replicas(1), driver("local", map[string]string{"type": "xfs", "device": "/dev/sdb"}), "data"},
		{"NFS", replicas(1), driver("", map[string]string{"type": "nfs4", "device": ":/export"}), ""},
		{"memory", replicas(1), driver("", map[string]string{"type": "tmpfs"}), ""},
		{"a plugin", replicas(1), driver("rclone", nil), ""},
	} {
		s := &store.Service{}
		s.Spec.Name, s.Spec.Mode = "db", tc.mode
		got := namesOf(s, &swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{tc.mount}}}, 2)
		if want := slices.DeleteFunc([]string{tc.want}, func(s string) bool { return s == "" }); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, want)
		}
	}
}
