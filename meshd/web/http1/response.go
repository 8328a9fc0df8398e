package http1

import (
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"
)

// maxBufferedBody is how much of a body without a Content-Length is buffered, so that the length can be set if the body ends there.
const maxBufferedBody = 2 << 10

// response is the http.ResponseWriter of the fast path.
type response struct {
	conn    *conn
	method  string
	header  http.Header
	status  int // zero until WriteHeader
	out     output
	head    int   // offset in out at which complete inserts the framing headers, or -1 once it has
	length  int64 // of the body, or -1
	written int64 // of the body
	chunked bool
	closes  bool // whether to close the connection after the response
	err     error
}

var headers = sync.Pool{New: func() any { return http.Header{} }}

func newResponse(c *conn, r *http.Request) *response {
	return &response{conn: c, method: r.Method, header: headers.Get().(http.Header), length: -1, closes: r.Close}
}

// Header implements http.ResponseWriter.
func (w *response) Header() http.Header { return w.header }

// framing lists the headers that delimit the body. complete writes them.
var framing = map[string]bool{"Content-Length": true, "Transfer-Encoding": true, "Connection": true}

// omittedOn304 lists the headers that are omitted from a 304 Not Modified response.
var omittedOn304 = map[string]bool{"Content-Length": true, "Transfer-Encoding": true, "Connection": true, "Content-Type": true}

// WriteHeader implements http.ResponseWriter.
func (w *response) WriteHeader(status int) {
	if w.status != 0 || w.err != nil {
		return
	}
	w.out.status(status)
	if status == http.StatusNotModified {
		_ = w.header.WriteSubset(&w.out, omittedOn304)
	} else {
		_ = w.header.WriteSubset(&w.out, framing)
	}
	if status < http.StatusOK { // informational: the final response follows
		w.out.add("\r\n")
		w.flush()
		return
	}
	w.status, w.head = status, len(w.out.bytes)
	if n, err := strconv.ParseInt(w.header.Get("Content-Length"), 10, 64); err == nil && n >= 0 {
		w.length = n
	}
	w.closes = w.closes || w.conn.server.ended.Load() || httpguts.HeaderValuesContainsToken(w.header["Connection"], "close")
}

// bodyless reports whether the status forbids a body.
func (w *response) bodyless() bool {
	return w.status == http.StatusNoContent || w.status == http.StatusNotModified
}

// complete finishes the header, unless that is already done. next is the next part of the body, and whole is set if nothing
// follows it.
func (w *response) complete(next []byte, whole bool) {
	if w.head < 0 {
		return
	}
	body := len(w.out.bytes) - w.head
	if body > 0 {
		next = w.out.bytes[w.head:]
	}
	if whole && w.length < 0 && (w.method != http.MethodHead || w.written > 0) && !w.hasTrailer() {
		w.length = w.written
	}
	w.chunked = w.length < 0 && w.method != http.MethodHead && !w.bodyless()
	rest := w.appendRest(make([]byte, 0, 256), next)
	if w.method == http.MethodHead {
		w.out.bytes = w.out.bytes[:w.head]
	} else if w.chunked && body > 0 {
		rest = appendSize(rest, body)
		w.out.add("\r\n")
	}
	w.out.bytes = slices.Insert(w.out.bytes, w.head, rest...)
	w.head = -1
}

// appendRest appends the headers that the handler leaves to the server, and the end of the header. body is the beginning of the body.
func (w *response) appendRest(to, body []byte) []byte {
	line := func(name, value string) {
		to = append(append(append(append(to, name...), ": "...), value...), "\r\n"...)
	}
	if _, has := w.header["Date"]; !has {
		to = append(time.Now().UTC().AppendFormat(append(to, "Date: "...), http.TimeFormat), "\r\n"...)
	}
	if _, has := w.header["Content-Type"]; !has && len(body) > 0 && w.header.Get("Content-Encoding") == "" {
		line("Content-Type", http.DetectContentType(body))
	}
	if w.chunked {
		line("Transfer-Encoding", "chunked")
	} else if w.length >= 0 && !w.bodyless() {
		line("Content-Length", strconv.FormatInt(w.length, 10))
	}
	if w.closes {
		line("Connection", "close")
	}
	return append(to, "\r\n"...)
}

// appendSize appends a chunk-size line.
func appendSize(to []byte, size int) []byte {
	return append(strconv.AppendInt(to, int64(size), 16), "\r\n"...)
}

// Write implements http.ResponseWriter.
func (w *response) Write(data []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	switch {
	case w.err != nil:
		return 0, w.err
	case len(data) == 0:
		return 0, nil
	case w.bodyless():
		return 0, http.ErrBodyNotAllowed
	}
	w.written += int64(len(data))
	if w.length >= 0 && w.written > w.length {
		return 0, http.ErrContentLength
	}
	if w.head >= 0 && w.length < 0 && w.written <= maxBufferedBody {
		return w.out.Write(data)
	}
	w.complete(data, false)
	if w.method == http.MethodHead {
		return len(data), nil
	}
	return w.send(data)
}

// send writes a part of the body after any buffered data.
func (w *response) send(data []byte) (int, error) {
	var end []byte
	if w.chunked {
		w.out.bytes, end = appendSize(w.out.buffer(), len(data)), []byte("\r\n")
	}
	if len(w.out.buffer())+len(data)+len(end) <= outputSize {
		w.out.bytes = append(append(w.out.bytes, data...), end...)
	} else {
		all := net.Buffers{w.out.bytes, data, end}
		_, w.err = all.WriteTo(w.conn.Conn)
		w.out.free()
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(data), nil
}

// ReadFrom implements io.ReaderFrom. It splices data from another socket in the kernel when possible.
func (w *response) ReadFrom(from io.Reader) (int64, error) {
	socket, plain := w.conn.Conn.(*net.TCPConn)
	part, limited := from.(*io.LimitedReader)
	if !plain || !limited || !isSocket(part.R) || part.N > w.length-w.written || w.method == http.MethodHead || w.bodyless() {
		return io.Copy(struct{ io.Writer }{w}, from)
	}
	if err := w.FlushError(); err != nil {
		return 0, err
	}
	n, err := socket.ReadFrom(part)
	w.written, w.err = w.written+n, err
	return n, err
}

func isSocket(r io.Reader) bool {
	_, ok := r.(*net.TCPConn)
	return ok
}

// FlushError sends buffered data. It is called by http.ResponseController.
func (w *response) FlushError() error {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if w.err == nil {
		w.complete(nil, false)
		w.flush()
	}
	return w.err
}

func (w *response) flush() {
	if len(w.out.bytes) > 0 && w.err == nil {
		_, w.err = w.conn.Write(w.out.bytes)
	}
	w.out.free()
}

// errEnded is returned by writes and flushes after the handler has returned.
var errEnded = errors.New("the response has ended")

// finish completes the response after the handler has returned. It reports whether the connection can be kept alive.
func (w *response) finish() bool {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	w.complete(nil, true)
	if w.chunked {
		w.out.add("0\r\n")
		_ = w.trailer().Write(&w.out)
		w.out.add("\r\n")
	}
	w.flush()
	good := w.err == nil && !w.closes && (w.method == http.MethodHead || w.bodyless() || w.length < 0 || w.written == w.length)
	clear(w.header)
	headers.Put(w.header)
	w.header, w.err = nil, errEnded
	return good
}
