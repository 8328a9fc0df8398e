package http1

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"math"
	"net/http"
	"net/textproto"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Body is a request or response body that is completely in memory.
type Body struct {
	bytes.Reader
	Bytes []byte
}

// Close implements io.Closer.
func (*Body) Close() error { return nil }

// TakeBody returns a body that has arrived completely. It returns nil if it has not, or if the length is unknown.
func TakeBody(from *bufio.Reader, length int64) *Body {
	if length < 0 || length > int64(from.Buffered()) {
		return nil
	}
	b := &Body{Bytes: make([]byte, length)}
	_, _ = from.Read(b.Bytes)
	b.Reset(b.Bytes)
	return b
}

// ErrMalformed means that the framing of a body is invalid.
var ErrMalformed = errors.New("malformed chunked encoding")

// Stream reads a body that is still arriving. Unlike net/http, it returns each part of a chunk as soon as it is there.
type Stream struct {
	// Trailer and TrailerHead are set at the end of a chunked body.
	Trailer     http.Header
	TrailerHead Head

	from    *bufio.Reader
	left    int64 // of the body or the chunk
	chunked bool
	open    bool // whether the body ends with the connection
	started bool // whether a chunk has begun
	excess  int  // see maxExcess
	err     error
}

// NewStream returns the body that follows in from. If it is not chunked, a negative length means that it ends with the connection.
func NewStream(from *bufio.Reader, length int64, chunked bool) Stream {
	s := Stream{from: from, left: max(length, 0), chunked: chunked, open: length < 0 && !chunked}
	if s.open {
		s.left = math.MaxInt64
	}
	return s
}

// Read implements io.Reader. It returns io.EOF along with the last bytes of a body of known length.
func (s *Stream) Read(into []byte) (n int, err error) {
	if s.err == nil && s.left == 0 {
		if s.err = io.EOF; s.chunked {
			s.err = s.nextChunk()
		}
	}
	if s.err != nil {
		return 0, s.err
	}
	n, s.err = s.from.Read(into[:min(int64(len(into)), s.left)])
	if s.left -= int64(n); !s.open {
		s.err = unexpected(s.err)
	}
	if s.left == 0 && !s.chunked {
		s.err = io.EOF
	}
	return n, s.err
}

func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

const (
	// maxExcess limits the bytes by which the lines before chunks exceed what their data justifies.
	maxExcess = 16 << 10
	// maxTrailer is the maximum size of a trailer.
	maxTrailer = 16 << 10
)

// nextChunk reads up to the data of the next chunk. After the last one, it reads the trailer and returns io.EOF.
func (s *Stream) nextChunk() error {
	if s.started {
		if line, err := s.line(); err != nil || len(line) > 0 {
			return cmp.Or(err, ErrMalformed)
		}
	}
	line, err := s.line()
	if err != nil {
		return err
	}
	const maxDigits, perChunk = 16, 16
	digits, _, _ := bytes.Cut(bytes.TrimRight(line, " \t"), []byte(";"))
	size, err := strconv.ParseUint(string(digits), 16, 63)
	if s.excess = max(0, s.excess+len(line)-perChunk-2*int(min(size, maxExcess))); err != nil || len(digits) > maxDigits || s.excess > maxExcess {
		return ErrMalformed
	}
	if s.left, s.started = int64(size), true; size > 0 {
		return nil
	}
	return cmp.Or(s.readTrailer(), io.EOF)
}

// line reads a line of the framing. Other line endings than CRLF are a way to smuggle requests.
func (s *Stream) line() ([]byte, error) {
	line, err := s.from.ReadSlice('\n')
	if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
		return nil, unexpected(err)
	}
	line, ok := bytes.CutSuffix(line, []byte("\r\n"))
	if !ok || bytes.IndexByte(line, '\r') >= 0 {
		return nil, ErrMalformed
	}
	return line, nil
}

func (s *Stream) readTrailer() error {
	head, err := ReadHead(s.from, maxTrailer)
	if head == "\r\n" || err != nil {
		return unexpected(err)
	}
	fields, err := Parse(head, func(from *bufio.Reader) (textproto.MIMEHeader, error) {
		return textproto.NewReader(from).ReadMIMEHeader()
	})
	if err != nil || !strings.HasSuffix(string(head), "\r\n\r\n") {
		return ErrMalformed
	}
	s.Trailer, s.TrailerHead = http.Header(fields), head
	return nil
}

// AppendChunkSize appends the line before a chunk.
func AppendChunkSize(to []byte, size int) []byte {
	return append(strconv.AppendInt(to, int64(size), 16), "\r\n"...)
}

// AppendLastChunk appends the end of a chunked body, with the fields of a trailer that are valid there.
func (h Head) AppendLastChunk(to []byte, trailer http.Header) []byte {
	to = h.AppendFields(append(to, "0\r\n"...), trailer, func(name string) bool { return !httpguts.ValidTrailerHeader(name) })
	return append(to, "\r\n"...)
}
