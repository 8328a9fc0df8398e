package guest

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Agent runs programs and opens connections for the host. Its methods have the form that net/rpc needs.
type Agent struct {
	last      atomic.Int64
	streams   sync.Map // Handle -> stream
	processes sync.Map // process ID -> *process
}

// Handle identifies a pipe or a connection in the guest.
type Handle int64

type stream interface {
	io.ReadWriteCloser
	SetDeadline(time.Time) error
}

// Failure is an error in a form that can be sent to the host. The zero value means success.
type Failure struct {
	Text         string
	Errno        syscall.Errno
	EOF, Timeout bool
}

func failureOf(err error) (f Failure) {
	if err == nil {
		return f
	}
	f.Text, f.EOF, f.Timeout = err.Error(), errors.Is(err, io.EOF), os.IsTimeout(err)
	f.Errno, _ = errors.AsType[syscall.Errno](err)
	return f
}

// Err returns an error for which errors.Is works as for the original one, or nil.
func (f Failure) Err() error {
	switch {
	case f.Text == "":
		return nil
	case f.EOF:
		return io.EOF
	case f.Timeout:
		return os.ErrDeadlineExceeded
	case f.Errno != 0:
		return f.Errno
	}
	return errors.New(f.Text)
}

// Transfer is the argument and the result of the calls for a stream.
type Transfer struct {
	Handle  Handle
	Data    []byte
	Size    int           // the most to read, or how much was written
	Timeout time.Duration // from now, since the guest has its own clock; zero means none
	Failure Failure
}

func (a *Agent) add(s stream) Handle {
	h := Handle(a.last.Add(1))
	a.streams.Store(h, s)
	return h
}

// with calls f for a stream, and stores its error in the result.
func (a *Agent) with(h Handle, result *Transfer, f func(stream) error) error {
	s, open := a.streams.Load(h)
	if !open {
		return net.ErrClosed
	}
	result.Failure = failureOf(f(s.(stream)))
	return nil
}

// Read reads once from a stream, so datagrams stay apart.
func (a *Agent) Read(t Transfer, result *Transfer) error {
	return a.with(t.Handle, result, func(s stream) error {
		buffer := make([]byte, t.Size)
		n, err := s.Read(buffer)
		result.Data = buffer[:n]
		return err
	})
}

// Write writes to a stream.
func (a *Agent) Write(t Transfer, result *Transfer) error {
	return a.with(t.Handle, result, func(s stream) (err error) {
		result.Size, err = s.Write(t.Data)
		return err
	})
}

// SetTimeout sets the deadline of a stream.
func (a *Agent) SetTimeout(t Transfer, result *Transfer) error {
	var deadline time.Time
	if t.Timeout != 0 {
		deadline = time.Now().Add(t.Timeout)
	}
	return a.with(t.Handle, result, func(s stream) error { return s.SetDeadline(deadline) })
}

// Close closes a stream.
func (a *Agent) Close(t Transfer, result *Transfer) error {
	defer a.streams.Delete(t.Handle)
	return a.with(t.Handle, result, stream.Close)
}
