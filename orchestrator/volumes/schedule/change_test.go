package schedule

import (
	"strconv"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestChange(t *testing.T) {
	r, now := store.Retention{Rules: "3"}, time.Now()
	for i, step := range []struct {
		days        time.Duration
		label, want string
	}{
		{0, "5", "5"}, {0, All, All}, {0, Default, All}, {6, Default, All},
		{0, "2", All}, {6, "2", All}, // each value has its own week
		{0, All, All}, {2, "2", All}, {8, "2", "2"},
		{0, "daily=7", "2,daily=7"}, {8, "daily=7", "daily=7"},
	} {
		now = now.Add(step.days * 24 * time.Hour)
		r = Change(r, step.label, now, now)
		if want, _ := Parse(step.want); PolicyOf(r) != want {
			t.Fatalf("step %d: got %+v, want %s in force", i, r, step.want)
		}
	}
}

func TestLoss(t *testing.T) {
	const mb = 1 << 20
	// want has a dot for a normal backup, s for a shrunk one, and g for one that has grown back.
	for name, c := range map[string]struct {
		sizes        []int64
		renewed      int
		want, before string
	}{
		"emptied":        {[]int64{900 * mb, 40 * mb, 41 * mb, 0, 800 * mb}, 0, ".sssg", "0"},
		"twice":          {[]int64{900 * mb, 0, 800 * mb, 0}, 0, ".sgs", "2"},
		"small database": {[]int64{40 * mb, 40 * mb, 43 * mb}, 1, ".ss", "0"},
		"rewritten":      {[]int64{40 * mb, 50 * mb}, 1, "..", ""},
		"slow decline":   {[]int64{90 * mb, 60 * mb, 40 * mb}, 0, "...", ""},
		"tiny":           {[]int64{0, 0, 12, 4, 1, 0}, 0, ".....s", "4"},
	} {
		var previous store.VolumeBackup
		got := ""
		for i, size := range c.sizes {
			b := store.VolumeBackup{ID: strconv.Itoa(i), Size: size}
			switch b.Loss = LossOf(previous, b, i == c.renewed); {
			case Shrunk(b):
				got += "s"
			case b.Loss.After != "":
				got += "g"
			default:
				got += "."
			}
			previous = b
		}
		if got != c.want || previous.Loss.Before != c.before {
			t.Errorf("%s: got %s after backup %q, want %s after %q", name, got, previous.Loss.Before, c.want, c.before)
		}
	}
}
