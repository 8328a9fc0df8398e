// Package coalesce buffers small writes to a stream and sends them together. A [Writer] flushes when its buffer is full, or a few
// milliseconds after the first buffered write.
package coalesce

import (
	"sync"
	"time"
)

// A Writer sends when it has size bytes, or delay after the first of them.
const size, delay = 32 << 10, 5 * time.Millisecond

// Writer never splits a write. It is safe for concurrent use.
type Writer struct {
	send func([]byte) error

	mu      sync.Mutex // held during send
	waiting []byte
	timer   *time.Timer
	err     error
}

// New returns a Writer. send must not keep its argument.
func New(send func([]byte) error) *Writer { return &Writer{send: send} }

// Write implements io.Writer. It returns the error of an earlier send.
func (w *Writer) Write(data []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return 0, w.err
	}
	w.waiting = append(w.waiting, data...)
	if len(w.waiting) >= size {
		return len(data), w.flushLocked()
	}
	if w.timer == nil {
		w.timer = time.AfterFunc(delay, func() { _ = w.Flush() }) // the next call returns the error
	}
	return len(data), nil
}

// Flush sends what is waiting. Afterwards, send is not called before the next Write.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.flushLocked()
}

func (w *Writer) flushLocked() error {
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
	if len(w.waiting) > 0 {
		w.err = w.send(w.waiting)
	}
	if len(w.waiting) < size { // a quiet stream keeps no memory
		w.waiting = nil
	}
	w.waiting = w.waiting[:0]
	return w.err
}
