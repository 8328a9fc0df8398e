package backups

import (
	"testing"
	"time"
)

var berlinNoon = time.Date(2026, 12, 28, 12, 0, 0, 0, time.FixedZone("CET", 3600))

func TestParseTime(t *testing.T) {
	for text, want := range map[string]string{
		"36h":                        "2026-12-26 23:00:00",
		"2026-12-24":                 "2026-12-24 22:59:59.9",
		"2026-12-24 18:00":           "2026-12-24 17:00:00.9",
		"2026-12-24 8:00 UTC":        "2026-12-24 08:00:00.9",
		"2026-12-24T18:00:07Z":       "2026-12-24 18:00:07.9",
		"2026-12-24T18:00:07+05:30":  "2026-12-24 12:30:07.9",
		"2026-12-24 18:00:07 -0800":  "2026-12-25 02:00:07.9",
		"2026-12-24 18:00:07.123+02": "2026-12-24 16:00:07.9",
	} {
		if got, err := parseTime(text, berlinNoon); err != nil || got.UTC().Format(time.DateTime+".9") != want {
			t.Errorf("%s: got %v, %v; want %s", text, got.UTC(), err, want)
		}
	}
	for _, text := range []string{"", "0", "-1h", "yesterday", "2026-02-30", "18:00", "2026-12-24 18:00 EST", "2026-12-24 6:00 PM"} {
		if got, err := parseTime(text, berlinNoon); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	f.Add("0001-01-01T00:00:00Z")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := parseTime(text, berlinNoon); err == nil && got.IsZero() {
			t.Errorf("%q gives the zero time, which selects the newest backup", text)
		}
	})
}
