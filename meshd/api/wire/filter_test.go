package wire

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func FuzzFilters(f *testing.F) {
	f.Add(`{"k":{"v":true}}`)
	f.Add(`{"k":["v"]}`)
	f.Fuzz(func(t *testing.T, raw string) {
		if got, err := DecodeFilters(raw); err == nil {
			again, err := DecodeFilters(got.Encode())
			maps.DeleteFunc(got, func(_ string, values []string) bool { return len(values) == 0 }) // such a key filters nothing
			if err != nil || !maps.EqualFunc(again, got, slices.Equal) {
				t.Errorf("%q: decoding the encoded filters gives %v, %v", raw, again, err)
			}
		}
	})
}

func TestPatternsAreLimited(t *testing.T) {
	short := Filters{"name": {"^app_", "app", "(", "x{1000}"}}
	if got, err := short.Patterns("name"); err != nil || len(got) != 2 {
		t.Errorf("got %v, %v", got, err)
	}
	long := Filters{"name": {strings.Repeat("x{1000}", 200), strings.Repeat("y{1000}", 200)}}
	if got, err := long.Patterns("name"); err == nil {
		t.Errorf("%d expressions of 2,800 bytes", len(got))
	}
}

func TestMatchPrefix(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	word := func() string {
		b := make([]byte, rng.IntN(5))
		for i := range b {
			b[i] = "abc"[rng.IntN(3)]
		}
		return string(b)
	}
	for range 20000 {
		f := Filters{"id": {}}
		for range rng.IntN(6) {
			f["id"] = append(f["id"], word())
		}
		slices.Sort(f["id"])
		value := word()
		want := len(f["id"]) == 0 || slices.ContainsFunc(f["id"], func(p string) bool { return strings.HasPrefix(value, p) })
		if got := f.MatchPrefix("id", value); got != want {
			t.Fatalf("%q with the filter %q: %v, want %v", value, f["id"], got, want)
		}
	}
}
