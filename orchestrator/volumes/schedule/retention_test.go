package schedule

import (
	"slices"
	"testing"
	"time"
)

// kept returns the ages of the backups that stay, in hours before a Wednesday noon.
func survivors(p Policy, ages []int) (out []int) {
	var times []time.Time
	for _, age := range ages {
		times = append(times, time.Date(2026, 12, 30, 12-age, 0, 0, 0, time.UTC))
	}
	for i, keep := range p.Keeps(times) {
		if keep {
			out = append(out, ages[i])
		}
	}
	return out
}

func TestKeeps(t *testing.T) {
	for _, c := range []struct {
		label      string
		ages, want []int
	}{
		{"all", []int{9000, 1, 0}, []int{9000, 1, 0}},
		{"2", []int{3, 2, 1, 0}, []int{1, 0}},
		{"2d", []int{49, 48, 1, 0}, []int{48, 1, 0}},
		{"1d", []int{9001, 9000, 0}, []int{9000, 0}},
		{"2", []int{2, 1, -9000, 0}, []int{1, -9000, 0}},
		{"daily=3", []int{500, 200, 14, 13, 12, 0}, []int{200, 13, 0}},
		{"2, weekly=2", []int{62, 61, 60, 1, 0}, []int{61, 1, 0}},
		{"monthly=2,yearly=2", []int{9001, 9000, 2000, 800, 700, 0}, []int{9000, 800, 0}},
		{"", []int{30, 24, 2, 1, 0}, []int{24, 2, 1, 0}},
	} {
		p, err := Parse(c.label)
		if got := survivors(p, c.ages); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%q keeps %v of %v, want %v (%v)", c.label, got, c.ages, c.want, err)
		}
	}
}

func TestInvalid(t *testing.T) {
	for _, label := range []string{"0", "-1", "6m", "1.5d", "daily", "daily=0", "dayly=7", "7,", " ", "1d,2w", "daily=1,daily=2", "10001", "all,1"} {
		if _, err := Parse(label); err == nil {
			t.Errorf("%q is accepted", label)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(Default)
	f.Add("10000y")
	f.Fuzz(func(t *testing.T, label string) {
		p, _ := Parse(label)
		if !slices.Contains(survivors(p, []int{9000, -5, 3, 0}), 0) {
			t.Errorf("%q removes the newest backup", label)
		}
	})
}
