package terminal

import (
	"regexp"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

var filterCases = map[string]string{
	"a\tb €\r\nc\n":                          "a\tb €\nc\n",
	"\x1b[1;31mred\x1b[0m \x1b[mplain":       "\x1b[1;31mred\x1b[0m \x1b[mplain\x1b[0m",
	"\x1b[38;5;208;48;2;1;2;3ma\nb":          "\x1b[38;5;208;48;2;1;2;3ma\x1b[0m\nb",
	"\x1b[01;31m\x1b[Kgrep\x1b[0m":           "\x1b[01;31mgrep\x1b[0m",
	"\x1b[8m\x1b[11m\x1b[>4;2m\x1b[1;8m":     `\x1b[8m\x1b[11m\x1b[>4;2m\x1b[1;8m`,
	"\x1b[2J\x1b[A\x1b[6n\x1bc\x1b(0":        `\x1b[2J\x1b[A\x1b[6n\x1bc\x1b(0`,
	"\x1b]52;c;aGk=\a\x1bP$q\x1b\\":          `\x1b]52;c;aGk=\a\x1bP$q\x1b\`,
	"\u009b31m\u009d0;t\u009c\x9b2J\xc2":     `\u009b31m\u009d0;t\u009c\x9b2J\xc2`,
	"ok\rforged\b\x0e\x7f\x00\r":             `ok\rforged\b\x0e\x7f\x00\r`,
	"\x1b\x1b[K[2J\xc2\x1b[K\x9b\x1b[3":      `\x1b[2J\xc2\x9b\x1b[3`,
	"\x1b[" + strings.Repeat("1;", 60) + "m": `\x1b[` + strings.Repeat("1;", 60) + "m",
}

// filtered writes a text in pieces of a size.
func filtered(text string, size int) string {
	var out strings.Builder
	f := Filter{To: &out}
	for ; text != ""; text = text[min(size, len(text)):] {
		_, _ = f.Write([]byte(text[:min(size, len(text))]))
	}
	_ = f.Flush()
	return out.String()
}

func TestFilter(t *testing.T) {
	for in, want := range filterCases {
		for size := 1; size <= len(in); size++ {
			if got := filtered(in, size); got != want {
				t.Errorf("%q in pieces of %d: got %q, want %q", in, size, got, want)
			}
		}
	}
}

func FuzzFilter(f *testing.F) {
	for in := range filterCases {
		f.Add(in, uint8(0))
	}
	harmless := regexp.MustCompile(`\x1b\[[\d;:]*m|[\n\t]`)
	f.Fuzz(func(t *testing.T, in string, size uint8) {
		got := filtered(in, int(size)+1)
		if !utf8.ValidString(got) || strings.ContainsFunc(harmless.ReplaceAllString(got, ""), unicode.IsControl) {
			t.Errorf("%q passes as %q", in, got)
		}
		if whole := filtered(in, len(in)); got != whole {
			t.Errorf("%q gives %q in pieces, and %q at once", in, got, whole)
		}
	})
}
