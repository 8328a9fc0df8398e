// Package replay lets the HTTP proxy retry a request on another task. [Body] buffers the beginning of a request body, so that each attempt
// can read it from the start. [Budget] limits the retries, so that they cannot multiply an overload.
package replay

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// ErrUnsent means that a task has not processed a request, as after GOAWAY or REFUSED_STREAM.
var ErrUnsent = errors.New("the task has not accepted the request")

// Unsent reports whether an error of a transport means that the task has not processed the request.
func Unsent(err error) bool {
	return errors.Is(err, ErrUnsent) || strings.HasSuffix(err.Error(), "conn could not be established") // package http2 does not export it
}

// Body keeps the beginning of a body. A goroutine reads that part, so that an attempt can end while the client is silent.
type Body struct {
	From io.ReadCloser
	// Interrupt is whether closing From ends a blocked read, which it does not in HTTP/1.
	Interrupt bool
	// Limit is about how many bytes are kept.
	Limit int
	// Trailer returns the fields to pass on at the end of From. It may be nil.
	Trailer func() http.Header

	mu       sync.Mutex
	changed  sync.Cond
	holder   *attempt    // the one that may read, or nil
	declared http.Header // the names in Trailer, which the server changes during a read
	kept     []byte
	err      error // of From, after kept
	filling  bool
	spent    bool // whether an attempt has read beyond kept
}

// Attach returns a copy of r that has the body from its start, or nil if too much of it has been sent.
func (b *Body) Attach(r *http.Request) *http.Request {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.spent {
		return nil
	}
	if b.changed.L == nil {
		if b.changed.L = &b.mu; b.Trailer != nil {
			b.declared = b.Trailer().Clone()
		}
	}
	b.changed.Broadcast()
	out := *r
	b.holder = &attempt{Body: b, trailer: b.declared.Clone()}
	out.Body, out.Trailer = b.holder, b.holder.trailer
	// A transport asks for the body again if it knows that the request was not processed.
	out.GetBody = func() (io.ReadCloser, error) { return nil, ErrUnsent }
	return &out
}

// Commit says that no further attempt follows.
func (b *Body) Commit() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Limit = 0
}

func (b *Body) fill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.err == nil && len(b.kept) < b.Limit {
		if len(b.kept) == cap(b.kept) {
			b.kept = slices.Grow(b.kept, max(128, len(b.kept)))
		}
		free := b.kept[len(b.kept):cap(b.kept)]
		b.changed.Broadcast()
		b.mu.Unlock()
		n, err := b.From.Read(free)
		b.mu.Lock()
		b.kept, b.err = b.kept[:len(b.kept)+n], err
	}
	b.filling = false
	b.changed.Broadcast()
}

type attempt struct {
	*Body
	offset  int
	trailer http.Header
}

// Read implements io.Reader.
func (a *attempt) Read(into []byte) (int, error) {
	n, err := a.readKept(into)
	if n == 0 && err == nil && len(into) > 0 {
		n, err = a.From.Read(into)
	}
	if errors.Is(err, io.EOF) && a.trailer != nil {
		maps.Copy(a.trailer, a.Trailer())
	}
	return n, err
}

// readKept returns neither bytes nor an error if the rest has to be read from the client.
func (a *attempt) readKept(into []byte) (n int, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.holder == a {
		switch {
		case a.offset < len(a.kept) || a.err != nil:
			n = copy(into, a.kept[a.offset:])
			if a.offset += n; a.offset == len(a.kept) {
				err = a.err
			}
			return n, err
		case a.filling:
			a.changed.Wait()
		case a.offset < a.Limit:
			a.filling = true
			go a.fill()
		default:
			a.spent, a.kept = true, nil
			return 0, nil
		}
	}
	return 0, http.ErrBodyReadAfterClose
}

// Close implements io.Closer. It interrupts a read, for which the HTTP/2 transport waits before it reports the end of a stream.
func (a *attempt) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.holder != a {
		return nil
	}
	a.holder = nil
	a.changed.Broadcast()
	if a.spent && a.Interrupt {
		return a.From.Close()
	}
	return nil
}
