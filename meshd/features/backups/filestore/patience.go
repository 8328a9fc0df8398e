package filestore

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// hangTimeout limits an operation on a folder that may have much to do.
	hangTimeout = 30 * time.Minute
	// maxCalls limits the operations in progress on a folder. Each that hangs keeps a thread, and Go ends a program at 10,000 of them.
	maxCalls = 500
	// readSize is how many bytes are read from a file at once.
	readSize = 256 << 10
)

// calls has an *atomic.Int32 for each Folder. It is global, like the limit on threads.
var calls sync.Map

// patiently returns the result of call, but gives up after a time or when ctx ends. System calls on a network file system hang while its
// server is down, which must not keep a leader from stepping down.
func patiently[T any](ctx context.Context, f Folder, timeout time.Duration, call func() (T, error)) (none T, _ error) {
	if err := context.Cause(ctx); err != nil {
		return none, err
	}
	entry, _ := calls.LoadOrStore(f, new(atomic.Int32))
	count := entry.(*atomic.Int32)
	if count.Add(1) > maxCalls {
		count.Add(-1)
		return none, fmt.Errorf("the folder %s does not respond", f)
	}
	var result T
	done := make(chan error, 1)
	go func() {
		defer count.Add(-1)
		var err error
		result, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	case <-time.After(timeout):
		return none, fmt.Errorf("the folder %s has not responded for %v", f, timeout)
	}
}

// patientReader reads a file of a folder. It has its own buffer, into which an abandoned read may still write.
type patientReader struct {
	next func() ([]byte, error)
	rest []byte
	err  error
}

func (f Folder) reader(ctx context.Context, file io.Reader, size int64) io.Reader {
	buffer := make([]byte, min(size, readSize))
	return &patientReader{next: func() ([]byte, error) {
		n, err := patiently(ctx, f, stallTimeout, func() (int, error) { return file.Read(buffer) })
		return buffer[:n], err
	}}
}

func (r *patientReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 && r.err == nil {
		r.rest, r.err = r.next()
	}
	if len(r.rest) == 0 {
		return 0, r.err
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
