package volumes

import (
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestSettings(t *testing.T) {
	type labels = map[string]string
	const day = 24 * time.Hour
	for _, tc := range []struct {
		swarm, service labels
		want           Settings
	}{
		{nil, nil, Settings{false, 100e6, day}}, // a swarm of an earlier version
		{labels{label.Volume: Pinned}, labels{label.VolumeRate: "1MiB/s", label.VolumeKeep: "7d"}, Settings{true, 1 << 20, 7 * day}},
		{labels{label.VolumeMove: "true", label.VolumeRate: "5MB"}, labels{label.VolumeRate: "0"}, Settings{true, 0, day}},
		{labels{label.VolumeMove: "true", label.VolumeKeep: "1h"}, labels{label.Volume: Anywhere}, Settings{false, 100e6, time.Hour}},
		{labels{label.VolumeMove: "false"}, labels{label.Volume: Pinned}, Settings{false, 100e6, day}},
	} {
		s, p := storetest.New()
		storetest.Do(t, s, p, func(tx *store.Tx) {
			c, service := &store.Cluster{}, &store.Service{}
			c.Spec.Labels, service.ID, service.Spec.Name, service.Spec.Labels = tc.swarm, "id", "db", tc.service
			tx.Create(c)
			tx.Create(service)
		})
		s.View(func(v *store.View) {
			if got := SettingsOf(v, "db"); got != tc.want {
				t.Errorf("swarm %v, service %v: got %+v, want %+v", tc.swarm, tc.service, got, tc.want)
			}
		})
	}
}

func FuzzSettings(f *testing.F) {
	for _, text := range []string{"", "0", "100", "0.1", "-1MB", "1e30GB", "NaN", "50MB", "-1h", "999999d", "no"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var s Settings
		if s.read(map[string]string{label.VolumeRate: text}) == nil && s.Rate < 1000 && text != "0" {
			t.Errorf("rate %q is %d", text, s.Rate)
		}
		if s.read(map[string]string{label.VolumeKeep: text}) == nil && s.Keep < 0 {
			t.Errorf("duration %q is %s", text, s.Keep)
		}
	})
}
