package projects

import (
	"cmp"
	"strings"
	"testing"

	"github.com/docker/cli/cli/compose/convert"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/label"
)

func TestWhichVolumesStay(t *testing.T) {
	own := map[string]string{convert.LabelNamespace: "shop"}
	directory := map[string]string{convert.LabelNamespace: "shop", label.Directory: "data"}
	mounting := func(source string, labels map[string]string) []swarm.Service {
		var s swarm.Service
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: source, VolumeOptions: &mount.VolumeOptions{Labels: labels}}},
		}
		return []swarm.Service{s}
	}
	for name, tc := range map[string]struct {
		staying, leaving []swarm.Service
		owners           []string
		labels           map[string]string
		declared         bool
		want             string
	}{
		"own":                {leaving: mounting("shop_db1", own), staying: mounting("other", nil), owners: []string{"shop_db"}, labels: own},
		"imported":           {declared: true},
		"only a like name":   {want: "not created"},
		"of another stack":   {labels: map[string]string{convert.LabelNamespace: "blog"}, declared: true, want: "not created"},
		"shared":             {staying: mounting("shop_db{{.Task.Slot}}", nil), labels: own, want: "uses it"},
		"of a removed stack": {owners: []string{"blog_db"}, labels: own, want: "blog_db"},
		"external":           {leaving: mounting("shop_db1", nil), labels: own, want: "external"},
		"directory":          {labels: directory, declared: true, want: "directory"},
		"imported directory": {leaving: mounting("shop_db1", directory), declared: true, want: "directory"},
	} {
		s := Stack{Name: "shop"}
		got := cmp.Or(s.otherUse(volumesapi.Volume{Name: "shop_db1", Services: tc.owners}, tc.staying, tc.leaving),
			s.foreign(tc.labels, tc.declared))
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s: stays because %q, want %q", name, got, tc.want)
		}
	}
}
