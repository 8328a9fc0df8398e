package http1

import (
	"cmp"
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

// Response is the http.ResponseWriter of a Server. It guesses no Content-Type, and sends status 100 only when the handler does.
type Response struct {
	// Request is the head of the request.
	Request Head
	// Like is the model for the next status line and header that are written, or for the trailer. It may be empty.
	Like Head

	conn    *conn
	method  string
	old     bool         // whether the client speaks HTTP/1.0
	body    *requestBody // nil if the request has arrived in one piece
	header  http.Header
	status  int // zero until WriteHeader
	out     output
	head    int   // offset in out at which complete inserts the framing headers, or -1 once it has
	length  int64 // of the body, or -1
	written int64 // of the body
	chunked bool
	closes  bool // whether to close the connection after the response
	ended   bool
	err     error
}

var headers = sync.Pool{New: func() any { return http.Header{} }}

func newResponse(c *conn, r *http.Request, head Head) *Response {
	return &Response{Request: head, conn: c, method: r.Method, old: r.ProtoMinor == 0, header: headers.Get().(http.Header), length: -1, closes: r.Close}
}

// Peer returns the client's connection, which is the same for all its requests.
func (w *Response) Peer() *Peer { return &w.conn.peer }

// Header implements http.ResponseWriter.
func (w *Response) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *Response) WriteHeader(status int) {
	informs := status < http.StatusOK && status != http.StatusSwitchingProtocols
	if w.status != 0 || w.err != nil || informs && w.old {
		return
	}
	length, err := strconv.ParseUint(w.header.Get("Content-Length"), 10, 63)
	known := err == nil && status >= http.StatusOK && (status != http.StatusNoContent || length == 0)
	w.out.status(status, w.Like)
	w.out.bytes = w.Like.AppendFields(w.out.bytes, w.header, func(name string) bool {
		return name == "Transfer-Encoding" || name == "Connection" && status != http.StatusSwitchingProtocols || name == "Content-Length" && !known
	})
	if status < http.StatusOK {
		w.out.add("\r\n")
		w.flush()
		return
	}
	if w.status, w.head = status, len(w.out.bytes); known {
		w.length = int64(length)
	}
	// After an early response, nobody knows whether the client sends the rest of its body, or the next request.
	w.closes = w.closes || w.conn.server.ended.Load() || w.body != nil && !w.body.ended.Load() ||
		httpguts.HeaderValuesContainsToken(w.header["Connection"], "close")
}

// Switch sends status 101, and returns the connection. The server closes it when the handler returns.
func (w *Response) Switch() (net.Conn, error) {
	c := w.conn
	c.server.forget(c)
	c.peer.end()
	w.WriteHeader(http.StatusSwitchingProtocols)
	w.ended, w.closes = true, true
	return &replayed{c.Conn, c.in.rest()}, cmp.Or(w.err, c.SetDeadline(time.Time{}))
}

// SetReadDeadline limits the reads of the request's body. It is called by http.ResponseController.
func (w *Response) SetReadDeadline(at time.Time) error { return w.conn.SetReadDeadline(at) }

// bodyless reports whether the status forbids a body.
func (w *Response) bodyless() bool {
	return w.status == http.StatusNoContent || w.status == http.StatusNotModified
}

// complete finishes the header, unless that is already done. whole is set if the body has been written.
func (w *Response) complete(whole bool) {
	if w.head < 0 {
		return
	}
	body, rest := len(w.out.bytes)-w.head, make([]byte, 0, 256)
	if _, has := w.header["Date"]; !has {
		rest = append(time.Now().UTC().AppendFormat(append(rest, "Date: "...), http.TimeFormat), "\r\n"...)
	}
	switch {
	case w.length >= 0 || w.bodyless():
	case whole && (w.method != http.MethodHead || w.written > 0) && !w.hasTrailer():
		w.length = w.written
		rest = AppendField(rest, "Content-Length", strconv.FormatInt(w.length, 10))
	case w.method == http.MethodHead:
	case w.old:
		w.closes = true
	default:
		w.chunked, rest = true, append(rest, "Transfer-Encoding: chunked\r\n"...)
	}
	if w.closes {
		rest = append(rest, "Connection: close\r\n"...)
	} else if w.old {
		rest = append(rest, "Connection: keep-alive\r\n"...)
	}
	if rest = append(rest, "\r\n"...); w.method == http.MethodHead {
		w.out.bytes = w.out.bytes[:w.head]
	} else if w.chunked && body > 0 {
		rest = AppendChunkSize(rest, body)
		w.out.add("\r\n")
	}
	w.out.bytes = slices.Insert(w.out.bytes, w.head, rest...)
	w.head = -1
}

// Write implements http.ResponseWriter.
func (w *Response) Write(data []byte) (int, error) {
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
	w.complete(false)
	if w.method == http.MethodHead {
		return len(data), nil
	}
	return w.send(data)
}

// send writes a part of the body after any buffered data.
func (w *Response) send(data []byte) (int, error) {
	var end []byte
	if w.chunked {
		w.out.bytes, end = AppendChunkSize(w.out.buffer(), len(data)), []byte("\r\n")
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
func (w *Response) ReadFrom(from io.Reader) (int64, error) {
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
func (w *Response) FlushError() error {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if w.err == nil {
		w.complete(false)
		w.flush()
	}
	return w.err
}

func (w *Response) flush() {
	if len(w.out.bytes) > 0 && w.err == nil {
		_, w.err = w.conn.Write(w.out.bytes)
	}
	w.out.free()
}

// End completes the response. The handler may go on to read the request's body.
func (w *Response) End() {
	if w.ended {
		return
	}
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	w.complete(true)
	if w.chunked {
		w.out.bytes = w.Like.AppendLastChunk(w.out.buffer(), w.trailer())
	}
	w.flush()
	short := w.method != http.MethodHead && !w.bodyless() && w.length >= 0 && w.written != w.length
	w.closes = w.closes || w.err != nil || short
	w.ended, w.err = true, errEnded
}

// errEnded is returned by writes and flushes after the end of the response.
var errEnded = errors.New("the response has ended")

// abort sends what has been written, and sees to it that the client does not take it for a complete response.
func (w *Response) abort() {
	if w.status != 0 && w.FlushError() == nil && w.length < 0 && w.old {
		_ = w.conn.peer.socket.SetLinger(0)
		w.conn.peer.socket.Close() // without the notice of TLS
	}
}

// free must be called when the handler has returned.
func (w *Response) free() {
	clear(w.header)
	headers.Put(w.header)
	w.header = nil
}
