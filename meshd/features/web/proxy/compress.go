package proxy

import (
	"bytes"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// minCompressed is the minimum size in bytes of a response to compress. Smaller ones fit into a packet or two anyway.
const minCompressed = 1024

// compressResponse gzips a response body if the client accepts gzip and compression is worthwhile.
func compressResponse(r *http.Request, res *http.Response) {
	h := res.Header
	if !compressible(h.Get("Content-Type")) || h.Get("Content-Encoding") != "" || strings.Contains(h.Get("Cache-Control"), "no-transform") {
		return
	}
	h.Add("Vary", "Accept-Encoding")
	if r.Method == http.MethodHead || res.StatusCode != http.StatusOK || res.ContentLength >= 0 && res.ContentLength < minCompressed || !acceptsGzip(r.Header) {
		return
	}
	h.Set("Content-Encoding", "gzip")
	delete(h, "Content-Length")
	delete(h, "Accept-Ranges")
	if tag := h.Get("Etag"); strings.HasPrefix(tag, `"`) {
		h.Set("Etag", "W/"+tag) // same content, different bytes
	}
	b := &gzipBody{from: res.Body, stream: res.ContentLength < 0, writer: gzipWriters.Get().(*gzip.Writer)}
	b.writer.Reset(&b.ready)
	res.Body, res.ContentLength = b, -1
}

// compressible reports whether a content type is text of some kind.
func compressible(contentType string) bool {
	kind, _, _ := mime.ParseMediaType(contentType)
	if strings.HasPrefix(kind, "text/") || strings.HasSuffix(kind, "+json") || strings.HasSuffix(kind, "+xml") {
		return true
	}
	switch kind {
	case "application/json", "application/javascript", "application/xml", "application/wasm", "application/x-ndjson", "font/ttf", "font/otf", "image/bmp", "image/x-icon", "image/vnd.microsoft.icon":
		return true
	}
	return false
}

func acceptsGzip(h http.Header) bool {
	for _, line := range h["Accept-Encoding"] {
		for one := range strings.SplitSeq(line, ",") {
			name, parameter, _ := strings.Cut(one, ";")
			if name = strings.TrimSpace(name); name != "gzip" && name != "*" {
				continue
			}
			_, quality, found := strings.Cut(parameter, "q=")
			q, err := strconv.ParseFloat(strings.TrimSpace(quality), 64)
			return !found || err == nil && q > 0
		}
	}
	return false
}

// gzipWriters pools writers, because each takes several hundred KB.
var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for unknown levels
	return w
}}

// gzipBody compresses a body while it is read.
type gzipBody struct {
	from   io.ReadCloser
	stream bool // whether to flush after every read
	ready  bytes.Buffer
	writer *gzip.Writer // nil after the end
	err    error
}

// Read implements io.Reader.
func (b *gzipBody) Read(into []byte) (int, error) {
	for b.ready.Len() == 0 && b.err == nil && len(into) > 0 {
		n, err := b.from.Read(into) // the result replaces it
		if n > 0 {
			_, _ = b.writer.Write(into[:n]) // into memory
			if b.stream {
				_ = b.writer.Flush()
			}
		}
		if b.err = err; err == io.EOF {
			_ = b.writer.Close()
		}
	}
	if b.ready.Len() > 0 {
		return b.ready.Read(into)
	}
	return 0, b.err
}

// Close implements io.Closer.
func (b *gzipBody) Close() error {
	if b.writer != nil {
		gzipWriters.Put(b.writer)
		b.writer, b.err = nil, http.ErrBodyReadAfterClose
	}
	return b.from.Close()
}
