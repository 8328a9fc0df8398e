package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/certs"
)

// call tracks the resources of a request while its handler runs.
type call struct {
	ctl      *http.ResponseController
	limits   callLimits
	conn     *conn               // nil in tests of handlers
	memory   *semaphore.Weighted // nil if the caller has no memory limit
	reserved int64
}

type callKey struct{}

// beginCall applies the caller's limits to a request. The server must call end after the handler
// has returned.
func beginCall(w http.ResponseWriter, r *http.Request, id certs.Identity) (*call, *http.Request) {
	c := &call{ctl: http.NewResponseController(w), limits: limitsFor(id.Role)}
	if conn, ok := r.Context().Value(connKey{}).(*conn); ok {
		c.conn, c.memory = conn, conn.memory
	}
	if id.NodeID == "" {
		// The end of the stream also ends the handler's context.
		_ = c.ctl.SetWriteDeadline(time.Now().Add(anonymousTimeout)) // HTTP/2 supports it
	}
	return c, r.WithContext(context.WithValue(r.Context(), callKey{}, c))
}

// reserve takes size bytes from the caller's memory budget until the call ends.
func (c *call) reserve(size int64) error {
	if c.memory == nil {
		return nil
	}
	if !c.memory.TryAcquire(size) {
		return Errorf(errdefs.ErrUnavailable, "too many large requests from this node; try again")
	}
	c.reserved += size
	return nil
}

// release returns size reserved bytes.
func (c *call) release(size int64) {
	if size > 0 {
		c.memory.Release(size)
		c.reserved -= size
	}
}

// end returns all reserved bytes.
func (c *call) end() { c.release(c.reserved) }

// limitsOf returns the limits of a request. Requests that do not come from a server, in tests of
// handlers, have those of managers.
func limitsOf(r *http.Request) callLimits {
	if c, ok := r.Context().Value(callKey{}).(*call); ok {
		return c.limits
	}
	return limitsFor(certs.RoleManager)
}

// readBody reads the body of a request within the limits of size and time.
func readBody(r *http.Request) ([]byte, error) {
	limit := limitsOf(r).body
	size := r.ContentLength
	if size < 0 {
		size = limit
	}
	if size <= limit {
		done, err := reserveBody(r, size)
		if err != nil {
			return nil, err
		}
		defer done()
		data := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
		size, err = data.ReadFrom(io.LimitReader(r.Body, limit+1))
		if errors.Is(err, os.ErrDeadlineExceeded) { // the link or a machine was slow, so the caller may try again
			return nil, Errorf(errdefs.ErrUnavailable, "read request: %v", err)
		}
		if err != nil {
			return nil, Errorf(errdefs.ErrInvalidArgument, "read request: %v", err)
		}
		if size <= limit {
			return data.Bytes(), nil
		}
	}
	return nil, Errorf(errdefs.ErrInvalidArgument, "request is larger than %d bytes", limit)
}

// reserveElements reserves the memory that the lists and maps of a request need in addition to
// its text.
func reserveElements(r *http.Request, data []byte, v any) error {
	size, err := limitsOf(r).elementsSize(data, v)
	if err != nil {
		return err
	}
	if c, ok := r.Context().Value(callKey{}).(*call); ok {
		return c.reserve(size)
	}
	return nil
}

// elementsSize returns the approximate memory for the lists and maps when data is decoded into v,
// or an error if they have too many elements.
func (l callLimits) elementsSize(data []byte, v any) (int64, error) {
	if l.elements == 0 {
		return 0, nil
	}
	n := countElements(data, v, l.elements)
	if n > l.elements {
		return 0, Errorf(errdefs.ErrInvalidArgument, "the lists and maps of a message may have no more than %d elements", l.elements)
	}
	return int64(n) * elementSize, nil
}

// reserveBody reserves size bytes and limits the time for their arrival until done is called. It
// does not wait for free memory: waiting requests would fill the connection's window, and the
// others would not receive their data.
func reserveBody(r *http.Request, size int64) (done func(), err error) {
	c, ok := r.Context().Value(callKey{}).(*call)
	if !ok {
		return func() {}, nil
	}
	if err := c.reserve(size); err != nil {
		return nil, err
	}
	ended := make(chan struct{})
	t := time.AfterFunc(c.limits.bodyTime, func() {
		defer close(ended)
		_ = c.ctl.SetReadDeadline(time.Now()) // HTTP/2 supports it
	})
	return func() {
		if !t.Stop() {
			<-ended // the handler must not return before that
		}
	}, nil
}
