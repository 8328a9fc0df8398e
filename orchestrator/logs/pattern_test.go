package logs

import (
	"bytes"
	"slices"
	"testing"
)

// FuzzPattern compares the search in a whole text with that in each line.
func FuzzPattern(f *testing.F) {
	for _, expr := range []string{"", "error", "(?i)error", "^a", "d$", "panic|ERROR", "(?i:PANIC)|ERROR", "x|", `\d+`, "(ab)*", "(?i)ok", "(?i)ä", "r\nE", "\ufffd", "(an)+ e", "(?i)z@", "("} {
		f.Add(expr, "an error\nERROR 42\n\npanic: bad\r\no\u212a\nÄ\n\xff\nZ@[")
	}
	f.Fuzz(func(t *testing.T, expr, lines string) {
		p, err := Compile(expr)
		if err != nil {
			return
		}
		var want []int
		text, at := []byte(lines+"\n"), 0
		for line := range bytes.Lines(text) {
			if p.Match(line) {
				want = append(want, at)
			}
			at += len(line)
		}
		if got := p.Find(text, nil); !slices.Equal(got, want) {
			t.Errorf("%q in %q: lines at %v, want %v", expr, text, got, want)
		}
	})
}
