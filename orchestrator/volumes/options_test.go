package volumes

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestOptionWarnings(t *testing.T) {
	spec := func(source, device string) *swarm.ServiceSpec {
		m := mount.Mount{Type: mount.TypeVolume, Source: source, ReadOnly: true}
		if device != "" {
			m.VolumeOptions = &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"device": device}}}
		}
		return &swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{m}}}}
	}
	st, proposer := storetest.New()
	storetest.Do(t, st, proposer, func(tx *store.Tx) {
		tx.Create(&store.Cluster{Level: store.Capability})
		tx.Create(&store.Node{Node: swarm.Node{ID: "n1"}})
	})
	storetest.Do(t, st, proposer, func(tx *store.Tx) {
		tx.Create(&store.Volume{Name: "data2", NodeID: "n1", Hostname: "one", Options: Checksum("local", map[string]string{"device": "/a"})})
		tx.Create(&store.Volume{Name: "data2", NodeID: "removed", Options: 1})
	})
	for _, tc := range []struct{ source, before, now, want string }{
		{"data2", "/a", "/b", "no effect on one, where"},
		{"data2", "/b", "/b", "no effect on one, where"},
		{"data{{.Task.Slot}}", "/b", "/b", "data2 have no effect on one"},
		{"data2", "/b", "/a", ""},
		{"data2", "", "", ""},
		{"data2", "/a", "", "changed driver options"},
		{"data2", "/{{.Node.ID}}", "/{{.Node.ID}}", ""},
		{"unreported", "/a", "/b", "changed driver options"},
		{"{{.Task.ID}}", "/a", "/b", ""},
	} {
		s := &store.Service{Service: swarm.Service{Spec: *spec(tc.source, tc.now), PreviousSpec: spec(tc.source, tc.before)}}
		st.View(func(v *store.View) {
			if got := strings.Join(optionWarnings(v, s, 2), "; "); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("%+v: got %q", tc, got)
			}
		})
	}
}
