package terminal

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"sync"
	"unicode"
	"unicode/utf8"
)

const (
	// attribute matches a color, bold, faint, italic, underline or inverse, or the end of one of them.
	attribute = `(0?[0-47]?|2[2-47]|[349][0-79]|10[0-7]|[34]8;5;\d{1,3}|[34]8;2(;\d{1,3}){3}|[34]8:[\d:]+)`
	// maxSequence limits the length of a sequence for colors, in bytes.
	maxSequence = 100
	reset       = "\x1b[0m"
	// eraseRest follows each color of grep and gcc. It erases nothing at the end of a line, so Filter drops it.
	eraseRest = "\x1b[K"
)

var (
	color      = regexp.MustCompile(`^\x1b\[` + attribute + `(;` + attribute + `)*m`)
	unfinished = regexp.MustCompile(`^(\r|\x1b(\[[\d;:]*)?)$`)
)

// Filter passes text and colors to a terminal. It escapes all other control characters as Printable does, and bytes that are not UTF-8.
// A color ends with its line, so that one program cannot hide the lines of others.
type Filter struct {
	To io.Writer

	mu sync.Mutex
	// held is the beginning of a character or a sequence, which the next write may complete.
	held    []byte
	colored bool
}

// Write implements io.Writer.
func (f *Filter) Write(p []byte) (int, error) { return len(p), f.write(p, false) }

// Flush writes what is held back, and ends the last color.
func (f *Filter) Flush() error { return f.write(nil, true) }

func (f *Filter) write(p []byte, last bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	in, out := append(f.held, p...), make([]byte, 0, len(p))
	for len(in) > 0 && (last || utf8.FullRune(in) && (len(in) >= maxSequence || !unfinished.Match(in))) {
		r, n := utf8.DecodeRune(in)
		switch head := in[:min(len(in), maxSequence)]; {
		case r == utf8.RuneError && n == 1:
			out = fmt.Appendf(out, `\x%02x`, in[0])
		case r == '\n':
			out = append(f.endColor(out), '\n')
		case r == '\t' || !unicode.IsControl(r):
			out = append(out, in[:n]...)
		case bytes.HasPrefix(in, []byte("\r\n")):
		case bytes.HasPrefix(in, []byte(eraseRest)):
			n = len(eraseRest)
		case color.Match(head):
			n = len(color.Find(head))
			out, f.colored = append(out, in[:n]...), string(in[:n]) != reset
		default:
			out = append(out, Printable(string(r))...)
		}
		in = in[n:]
	}
	if f.held = bytes.Clone(in); last {
		out = f.endColor(out)
	}
	_, err := f.To.Write(out)
	return err
}

func (f *Filter) endColor(out []byte) []byte {
	if f.colored {
		out, f.colored = append(out, reset...), false
	}
	return out
}
