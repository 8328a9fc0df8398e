package schedule

import (
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestInvalidLabels(t *testing.T) {
	for key, values := range map[string][]string{
		label.Backup: {"", "true", "daily", "0 0 30 2 *", "TZ=Mars 0 0 * * *"}, label.BackupMode: {"Pause"}, label.BackupMaxPause: {"0", "60", "-1s"}, label.BackupKeep: {"0"},
	} {
		for _, value := range values {
			if _, err := SettingsOf(map[string]string{key: value}); err == nil || !strings.HasPrefix(err.Error(), "label "+key+":") {
				t.Errorf("%s=%s: got %v, want an error that names the label", key, value, err)
			}
		}
	}
}

func FuzzSettings(f *testing.F) {
	f.Add("@every -1s", "1s")
	f.Add("CRON_TZ=Europe/Berlin 30 2 * * *", "")
	f.Fuzz(func(t *testing.T, times, pause string) {
		now := time.Date(2026, 3, 29, 0, 0, 0, 0, time.UTC)
		if s, err := SettingsOf(map[string]string{label.Backup: times, label.BackupMaxPause: pause}); err == nil && !s.Next(now).After(now) {
			t.Errorf("%q has no next time", times)
		}
	})
}

// Workers choose their hostnames.
func FuzzPath(f *testing.F) {
	f.Add("../a", ".._a")
	f.Add(strings.Repeat("a", 300), strings.Repeat("a", 301))
	f.Fuzz(func(t *testing.T, a, b string) {
		x, y := pathOf(store.Repository{Volume: "data", Hostname: a}), pathOf(store.Repository{Volume: "data", Hostname: b})
		if (x == y) != (a == b) || len(x) > 200 || strings.ContainsAny(x, "/ ") {
			t.Errorf("%q and %q have the paths %q and %q", a, b, x, y)
		}
	})
}
