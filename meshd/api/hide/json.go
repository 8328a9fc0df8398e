package hide

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/label/redact"
)

// JSON returns a writer that removes what a user must not see from the output of encoding/json. It finds fields by name at any depth, and
// so covers every copy of a spec.
func JSON(to io.Writer, u access.User) io.Writer {
	if u.Role != access.Viewer {
		return to
	}
	return &filter{to: to, user: u, keys: make([][]byte, 2, 12), depth: 1}
}

// filter scans JSON. Decoding it would take several times as long as the rest of a request.
type filter struct {
	to   io.Writer
	user access.User
	// keys has the current key of each open object, up to depth. The first two are empty.
	keys  [][]byte
	depth int
	// held is the beginning of a string that a later write completes.
	held []byte
}

// Write implements io.Writer.
func (f *filter) Write(p []byte) (int, error) {
	in, copied := p, 0
	if f.held != nil {
		in, f.held = append(f.held, p...), nil
	}
	var out []byte
	for i := 0; i < len(in); i++ {
		switch in[i] {
		case '{':
			if f.depth++; f.depth == len(f.keys) {
				f.keys = append(f.keys, make([]byte, 0, 32))
			}
		case '}':
			f.depth = max(f.depth-1, 1)
		case '"':
			end, plain := endOfString(in, i)
			if end >= len(in) {
				in, f.held = in[:i], bytes.Clone(in[i:])
			} else if in[end] == ':' {
				f.keys[f.depth] = append(f.keys[f.depth][:0], in[i+1:end-1]...)
			} else if shown := f.replacement(in[i:end], plain); shown != nil {
				out, copied = append(append(out, in[copied:i]...), shown...), end
			}
			i = end - 1
		}
	}
	if out != nil {
		in = append(out, in[copied:]...)
	}
	_, err := f.to.Write(in)
	return len(p), err
}

// endOfString returns the position after the string that begins at a position. plain is set if the string has no escapes.
func endOfString(in []byte, begin int) (end int, plain bool) {
	for end, plain = begin+1, true; end < len(in) && in[end] != '"'; end++ {
		if in[end] == '\\' {
			end, plain = end+1, false
		}
	}
	return end + 1, plain
}

// replacement returns what to show instead of a value, or nil if it can stay.
func (f *filter) replacement(quoted []byte, plain bool) []byte {
	parent, key := f.keys[f.depth-1], f.keys[f.depth]
	isLabel, isOption := string(parent) == "Labels", string(parent) == "Options" || string(parent) == "DriverOpts"
	if !isLabel && !isOption && bytes.IndexByte(quoted, '=') < 0 && bytes.IndexByte(quoted, '@') < 0 {
		return nil
	}
	value, shown := string(quoted[1:len(quoted)-1]), redact.Hidden
	switch {
	case !plain && json.Unmarshal(quoted, &value) != nil:
	case isLabel:
		shown = label(f.user, string(key), value)
	case isOption:
		shown = redact.Option(string(key), value)
	case string(key) == "Env":
		shown = redact.Variable(value)
	default:
		shown = redact.Text(value)
	}
	if shown == value {
		return nil
	}
	out, _ := json.Marshal(shown) // strings always encode
	return out
}
