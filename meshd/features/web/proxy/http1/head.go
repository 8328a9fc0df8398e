package http1

import (
	"bufio"
	"bytes"
	"errors"
	"net/http"
	"net/textproto"
	"slices"
	"strings"
	"sync"

	"golang.org/x/net/http/httpguts"
)

// Head is the first line and the fields of a message, or a trailer, as they have arrived. It keeps what net/http drops: the order of the
// fields, the case of their names, and the reason phrase.
type Head string

// ErrLongHead means that a head exceeds its limit.
var ErrLongHead = errors.New("the header is too large")

// ReadHead reads up to and including the first empty line. With an error, it returns what it has read.
func ReadHead(from *bufio.Reader, limit int) (Head, error) {
	there, _ := from.Peek(from.Buffered())
	end := bytes.Index(there, []byte("\n\r\n")) + len("\n\r\n")
	if end > len("\n\r\n") && end <= limit && there[0] > ' ' && !bytes.Contains(there[:end], []byte("\n\n")) {
		head := Head(there[:end]) // the usual case
		_, _ = from.Discard(end)
		return head, nil
	}
	var text strings.Builder
	for start := true; ; {
		line, err := from.ReadSlice('\n')
		text.Write(line)
		switch {
		case text.Len() > limit:
			return "", ErrLongHead
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return Head(text.String()), err
		case start && (string(line) == "\r\n" || string(line) == "\n"):
			return Head(text.String()), nil
		}
		start = err == nil
	}
}

type parser struct {
	text strings.Reader
	from *bufio.Reader
}

var parsers = sync.Pool{New: func() any { return &parser{from: bufio.NewReader(nil)} }}

// Parse passes a head to a parser of net/http. The result must not keep the reader.
func Parse[T any](h Head, parse func(*bufio.Reader) (T, error)) (T, error) {
	p := parsers.Get().(*parser)
	defer parsers.Put(p)
	p.text.Reset(string(h))
	p.from.Reset(&p.text)
	return parse(p.from)
}

// Value returns the first value of a field, and whether there is one.
func (h Head) Value(name string) (string, bool) {
	for line := range strings.Lines(string(h)) {
		if spelled, value, ok := strings.Cut(line, ":"); ok && strings.EqualFold(spelled, name) {
			return textproto.TrimString(value), true
		}
	}
	return "", false
}

// Correct removes the field Cache-Control if net/http has derived it from Pragma.
func (h Head) Correct(parsed http.Header) {
	if parsed["Pragma"] != nil {
		if _, sent := h.Value("Cache-Control"); !sent {
			delete(parsed, "Cache-Control")
		}
	}
}

// reason returns the reason phrase of a status line, and whether it is a valid one.
func (h Head) reason() (string, bool) {
	line, _, _ := strings.Cut(string(h), "\n")
	_, status, ok := strings.Cut(strings.TrimSuffix(line, "\r"), " ")
	_, reason, _ := strings.Cut(strings.TrimLeft(status, " "), " ")
	return reason, ok && httpguts.ValidHeaderFieldValue(reason)
}

// AppendFields appends the fields that skip does not select. Those that h has come first, in its order and spelling, and the
// others follow sorted by name.
func (h Head) AppendFields(b []byte, fields http.Header, skip func(name string) bool) []byte {
	var done tally
	for line := range strings.Lines(string(h)) {
		spelled, _, isField := strings.Cut(line, ":")
		if !isField {
			continue
		}
		name, values := spelled, fields[spelled]
		if values == nil {
			name = textproto.CanonicalMIMEHeaderKey(spelled)
			values = fields[name]
		}
		if len(values) == 0 || skip(name) {
			continue
		}
		if n := done.of(name, true); n < len(values) {
			b = AppendField(b, spelled, values[n])
		}
	}
	rest := make([]string, 0, 16)
	for name, values := range fields {
		if done.of(name, false) < len(values) && !skip(name) {
			rest = append(rest, name)
		}
	}
	slices.Sort(rest)
	for _, name := range rest {
		for _, value := range fields[name][done.of(name, false):] {
			b = AppendField(b, name, value)
		}
	}
	return b
}

// tally counts names. For the few of a usual message, a list is faster than a map.
type tally struct {
	first [8]string
	used  int
	more  map[string]int
}

// of returns how often a name has been counted, and then counts it if add is set.
func (t *tally) of(name string, add bool) int {
	n := t.more[name]
	for _, other := range t.first[:t.used] {
		if other == name {
			n++
		}
	}
	switch {
	case add && t.used < len(t.first):
		t.first[t.used], t.used = name, t.used+1
	case add && t.more == nil:
		t.more = map[string]int{name: 1}
	case add:
		t.more[name]++
	}
	return n
}

// AppendField appends a field, unless it could inject fields or messages. The parsers already reject most such fields.
func AppendField(b []byte, name, value string) []byte {
	if !httpguts.ValidHeaderFieldName(name) || strings.IndexByte(value, '\r') >= 0 || strings.IndexByte(value, '\n') >= 0 {
		return b
	}
	return append(append(append(append(b, name...), ": "...), value...), "\r\n"...)
}
