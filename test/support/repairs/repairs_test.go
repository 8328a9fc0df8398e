package repairs

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestOnlyProvokedRepairsPass(t *testing.T) {
	line := func(after time.Duration, message string) string {
		return fmt.Sprintf("time=%s level=WARN msg=%q\n", time.Now().Add(after).Format(time.RFC3339Nano), message)
	}
	t.Run("provokes", func(t *testing.T) { Provoke(t, "one") })
	before, during, after := line(-time.Hour, messages[0]), line(0, messages[1]), line(time.Hour, messages[2])
	log := before + during + after + line(time.Hour, "lost leadership")
	for lab, want := range map[string][]string{"one": {before, after}, "other": {before, during, after}} {
		if got := unprovoked(lab, log); !slices.Equal(got, want) {
			t.Errorf("lab %s: got %q, want %q", lab, got, want)
		}
	}
}
