package forwardapi

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http/httputil"
	"sync"
	"time"
)

// End is one of the two ends of a stream.
type End int

// The node closes a stream when both directions are complete. The laptop waits for that, because closing a request drops what it has sent last.
const (
	Laptop End = iota
	Node
)

const (
	// chunkSize is the size of the largest chunk in bytes, and chunkOverhead that of its length and line breaks.
	chunkSize, chunkOverhead = 32 << 10, 8
	// drainTime is how long a socket has to take the data that arrived before the stream broke.
	drainTime = 10 * time.Second
)

// Pipe copies between a socket and a stream until the connection or ctx ends, and closes both. It reports whether the stream broke before
// all data for the socket had arrived.
func (e End) Pipe(ctx context.Context, socket *net.TCPConn, stream io.ReadWriteCloser) (broken bool) {
	_ = socket.SetLinger(0) // until the last chunk, closing is a reset, even if this process is killed
	closeBoth := sync.OnceFunc(func() { socket.Close(); stream.Close() })
	defer context.AfterFunc(ctx, closeBoth)()

	var sender sync.WaitGroup
	reset, closeAfterSend := false, make(chan bool, 1)
	sender.Go(func() {
		if reset = send(stream, socket); reset || <-closeAfterSend {
			closeBoth()
		}
	})
	streamErr, socketErr := pump(socket.Write, httputil.NewChunkedReader(stream))
	if streamErr == nil && socketErr == nil {
		socketErr = cmp.Or(socket.SetLinger(-1), socket.CloseWrite())
	}
	closeAfterSend <- e == Node || socketErr != nil
	if streamErr == nil {
		_, _ = io.Copy(io.Discard, stream) // until either end closes it
	}
	closeBoth()
	sender.Wait()
	return streamErr != nil && !reset && ctx.Err() == nil
}

// send copies from a socket to a stream, and reports whether the socket's peer has reset the connection.
func send(stream io.Writer, socket net.Conn) (reset bool) {
	out := bufio.NewWriterSize(stream, chunkSize+chunkOverhead)
	chunks := httputil.NewChunkedWriter(out)
	socketErr, streamErr := pump(func(p []byte) (int, error) {
		n, err := chunks.Write(p)
		return n, cmp.Or(err, out.Flush())
	}, socket)
	if socketErr != nil {
		return !errors.Is(socketErr, net.ErrClosed)
	}
	if streamErr != nil || chunks.Close() != nil || out.Flush() != nil {
		socket.SetWriteDeadline(time.Now().Add(drainTime))
	}
	return false
}

// pump is like io.Copy, but says which side has failed.
func pump(write func([]byte) (int, error), from io.Reader) (readErr, writeErr error) {
	for buf := make([]byte, chunkSize); readErr == nil && writeErr == nil; {
		var n int
		if n, readErr = from.Read(buf); n > 0 {
			_, writeErr = write(buf[:n])
		}
	}
	if errors.Is(readErr, io.EOF) {
		return nil, writeErr
	}
	return readErr, writeErr
}
