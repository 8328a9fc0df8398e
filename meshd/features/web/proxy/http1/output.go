package http1

import (
	"net/http"
	"strconv"
	"strings"
	"sync"
)

// outputSize is how much of a response is buffered before it is sent.
const outputSize = 8 << 10

var buffers = sync.Pool{New: func() any { return new([outputSize]byte) }}

// output buffers a response. It holds a buffer only while there is unsent data.
type output struct {
	bytes []byte
	own   *[outputSize]byte // the pooled array behind bytes, unless bytes has outgrown it
}

// buffer returns o.bytes for appending, and takes a buffer from the pool if necessary.
func (o *output) buffer() []byte {
	if o.own == nil {
		o.own = buffers.Get().(*[outputSize]byte)
		o.bytes = o.own[:0]
	}
	return o.bytes
}

func (o *output) free() {
	if o.own != nil {
		buffers.Put(o.own)
		o.own, o.bytes = nil, nil
	}
}

func (o *output) add(text string) { o.bytes = append(o.buffer(), text...) }

// Write implements io.Writer.
func (o *output) Write(data []byte) (int, error) {
	o.bytes = append(o.buffer(), data...)
	return len(data), nil
}

// status adds a status line. It takes the reason phrase from like, if that has one.
func (o *output) status(code int, like Head) {
	reason, ok := like.reason()
	if !ok {
		reason = http.StatusText(code)
	}
	o.bytes = strconv.AppendInt(append(o.buffer(), "HTTP/1.1 "...), int64(code), 10)
	o.bytes = append(append(append(o.bytes, ' '), reason...), "\r\n"...)
}

// hasTrailer reports whether the handler has declared or set trailers.
func (w *Response) hasTrailer() bool {
	for name := range w.header {
		if name == "Trailer" || strings.HasPrefix(name, http.TrailerPrefix) {
			return true
		}
	}
	return false
}

// trailer returns the trailers that the handler set in either of the ways that http.ResponseWriter documents.
func (w *Response) trailer() http.Header {
	all := http.Header{}
	for name, values := range w.header {
		if name, found := strings.CutPrefix(name, http.TrailerPrefix); found {
			all[name] = values
		}
	}
	for _, names := range w.header["Trailer"] {
		for name := range strings.SplitSeq(names, ",") {
			name = http.CanonicalHeaderKey(strings.TrimSpace(name))
			if values := w.header[name]; values != nil {
				all[name] = values
			}
		}
	}
	return all
}
