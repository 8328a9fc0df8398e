package translate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

func TestUpdateKeepsDataInSight(t *testing.T) {
	spec := func(replicas uint64, mounts ...mount.Mount) (s swarm.ServiceSpec) {
		s.Mode.Replicated, s.TaskTemplate.ContainerSpec = &swarm.ReplicatedService{Replicas: &replicas}, &swarm.ContainerSpec{Mounts: mounts}
		return s
	}
	directory := func(dir, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: dir, Target: target, VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{label.Directory: dir}}}
	}
	data, uploads, bind := directory("./data", "/data"), directory("./data/uploads", "/data/uploads"), mount.Mount{Type: mount.TypeBind, Source: "/srv", Target: "/srv"}
	for i, c := range []struct {
		old, next swarm.ServiceSpec
		want      string
	}{
		{spec(1, data), spec(1, data, uploads), "would hide"},
		{spec(1, data, uploads), spec(2, data, uploads), "nil"},
		{spec(1, data), spec(2, mount.Mount{Type: mount.TypeVolume, Source: "p_a.data-" + Slot, Target: "/data"}), "without the data in /data"},
		{spec(1, bind, directory("/", Anchor)), spec(2, bind), "without the data in /srv"},
		{spec(1, bind), spec(2, bind), "nil"},
	} {
		if err := CheckUpdate(c.old, c.next); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("case %d: %v, want %s", i, err, c.want)
		}
	}
}
