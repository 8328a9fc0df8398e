package runner

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
)

func TestStartupProbe(t *testing.T) {
	check := func(interval, start time.Duration, test ...string) *container.Config {
		return &container.Config{Healthcheck: &container.HealthConfig{Test: test, Interval: interval, StartInterval: start}}
	}
	bash := check(time.Hour, 0, "CMD-SHELL", "up")
	bash.Shell = []string{"/bin/bash", "-ec"}
	for name, tc := range map[string]struct {
		config *container.Config
		every  time.Duration
		want   []string
	}{
		"no check":             {&container.Config{}, 0, nil},
		"switched off":         {check(time.Hour, 0, "NONE"), 0, nil},
		"a long interval":      {check(20*time.Minute, 0, "CMD", "up", "-q"), 5 * time.Second, []string{"up", "-q"}},
		"the default interval": {check(0, 0, "CMD", "up"), 5 * time.Second, []string{"up"}},
		"a short interval":     {check(5*time.Second, 0, "CMD", "up"), 0, nil},
		"a start interval":     {check(5*time.Second, time.Second, "CMD", "up"), time.Second, []string{"up"}},
		"a shell":              {check(time.Hour, 0, "CMD-SHELL", "up || exit 1"), 5 * time.Second, []string{"/bin/sh", "-c", "up || exit 1"}},
		"the image's shell":    {bash, 5 * time.Second, []string{"/bin/bash", "-ec", "up"}},
	} {
		if every, got := startupProbe(tc.config); every != tc.every || !slices.Equal(got, tc.want) {
			t.Errorf("%s: every %v %q, want %v %q", name, every, got, tc.every, tc.want)
		}
	}
}
