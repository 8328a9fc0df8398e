package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file writes and reads HTTP/1 without net/http, which would hide what the proxy changes.

type field struct{ name, value string }

func fieldValue(fields []field, name string) string {
	if i := slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(f.name, name) }); i >= 0 {
		return fields[i].value
	}
	return ""
}

// framing is how the end of a body is known.
type framing int

const (
	noBody framing = iota
	byLength
	byChunks
	byClose
)

// script describes a message to send.
type script struct {
	line    string
	fields  []field
	framing framing
	parts   [][]byte // of the body
	trailer []field
	// The others are choices that mean nothing.
	space     string // after the colon of a field
	chunkSize string // the format of the line before a chunk
	oneChunk  bool   // whether all parts are one chunk
	cuts      []int  // the offsets in the head at which the sender pauses
}

func (s *script) size() (n int) {
	for _, p := range s.parts {
		n += len(p)
	}
	return n
}

func (s *script) format(fields []field) (text string) {
	for _, f := range fields {
		text += f.name + ":" + s.space + f.value + "\r\n"
	}
	return text + "\r\n"
}

// sender collects bytes until the script has a reason to send them.
type sender struct {
	net.Conn
	pending []byte
}

func (w *sender) add(text string) { w.pending = append(w.pending, text...) }

func (w *sender) flush() {
	w.Write(w.pending) // the other end shows what has arrived
	w.pending = nil
}

func (w *sender) head(s *script, more ...field) {
	text, done := s.line+"\r\n"+s.format(slices.Concat(s.fields, more)), 0
	for _, cut := range s.cuts {
		if cut > done && cut < len(text) {
			w.add(text[done:cut])
			w.flush()
			time.Sleep(time.Millisecond)
			done = cut
		}
	}
	w.add(text[done:])
}

// part adds a part of the body.
func (w *sender) part(s *script, i int) {
	chunked, size := s.framing == byChunks, len(s.parts[i])
	if s.oneChunk {
		size = s.size()
	}
	if chunked && (i == 0 || !s.oneChunk) {
		w.add(fmt.Sprintf(s.chunkSize, size) + "\r\n")
	}
	w.add(string(s.parts[i]))
	if chunked && (i == len(s.parts)-1 || !s.oneChunk) {
		w.add("\r\n")
	}
}

func (w *sender) end(s *script) {
	if s.framing == byChunks {
		w.add("0\r\n" + s.format(s.trailer))
	}
}

// message is what one end has received.
type message struct {
	line    string
	fields  []field
	body    []byte
	trailer []field
	end     string // complete, broken or stalled; empty if nothing has arrived
}

func ending(err error) string {
	switch {
	case err == nil:
		return "complete"
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "stalled"
	}
	return "broken"
}

func readLine(from *bufio.Reader) (string, error) {
	line, err := from.ReadString('\n')
	return strings.TrimSuffix(line, "\r\n"), err
}

func readFields(from *bufio.Reader) (fields []field, err error) {
	for {
		line, err := readLine(from)
		if line == "" || err != nil {
			return fields, err
		}
		name, value, _ := strings.Cut(line, ":")
		fields = append(fields, field{name, strings.Trim(value, " \t")})
	}
}

func (m *message) readHead(from *bufio.Reader) (err error) {
	if m.line, err = readLine(from); err == nil {
		m.fields, err = readFields(from)
	}
	m.end = ending(err)
	return err
}

// readBody reads a body, and calls arrived with the number of its bytes so far. undeclared is the framing if no field names one.
func (m *message) readBody(from *bufio.Reader, undeclared framing, arrived func(int)) (err error) {
	defer func() { m.end = ending(err) }()
	read := func(n int64) error {
		for n > 0 {
			if _, err := from.Peek(1); err != nil {
				return err
			}
			data, _ := from.Peek(int(min(n, int64(from.Buffered()))))
			m.body, n = append(m.body, data...), n-int64(len(data))
			from.Discard(len(data))
			arrived(len(m.body))
		}
		return nil
	}
	if strings.EqualFold(fieldValue(m.fields, "Transfer-Encoding"), "chunked") {
		return m.readChunks(from, read)
	}
	if length, err := strconv.ParseInt(fieldValue(m.fields, "Content-Length"), 10, 64); err == nil || undeclared == noBody {
		return read(length)
	}
	if err := read(1 << 40); err != io.EOF {
		return err
	}
	return nil
}

func (m *message) readChunks(from *bufio.Reader, read func(int64) error) error {
	for {
		line, err := readLine(from)
		if err != nil {
			return err
		}
		digits, _, _ := strings.Cut(line, ";")
		size, err := strconv.ParseInt(digits, 16, 64)
		if err == nil && size == 0 {
			m.trailer, err = readFields(from)
			return err
		}
		if err == nil {
			err = read(size)
		}
		if err == nil {
			_, err = readLine(from)
		}
		if err != nil {
			return err
		}
	}
}

// describe returns a line for each property.
func (m *message) describe(role string) (lines []string) {
	if m.end == "" {
		return nil
	}
	lines = append(lines, fmt.Sprintf("%s %q", role, m.line))
	for _, f := range m.fields {
		lines = append(lines, fmt.Sprintf("%s field %q: %q", role, f.name, f.value))
	}
	for _, f := range m.trailer {
		lines = append(lines, fmt.Sprintf("%s trailer %q: %q", role, f.name, f.value))
	}
	return append(lines, fmt.Sprintf("%s body of %d bytes, sum %08x, %s", role, len(m.body), crc32.ChecksumIEEE(m.body), m.end))
}
