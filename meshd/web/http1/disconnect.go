package http1

import (
	"context"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// watchDelay is how long a request runs before its connection is watched for a disconnect.
const watchDelay = 50 * time.Millisecond

// disconnectWatcher cancels a request when its client closes the connection.
type disconnectWatcher struct {
	socket *net.TCPConn
	timer  *time.Timer
	cancel context.CancelFunc // of the request

	mu    sync.Mutex
	ended bool          // whether the request has ended
	left  chan struct{} // signaled when watch returns
}

// begin is called before a request's handler, and end after it.
func (l *disconnectWatcher) begin(cancel context.CancelFunc) {
	l.cancel, l.ended = cancel, false
	if l.timer == nil {
		l.left = make(chan struct{}, 1)
		l.timer = time.AfterFunc(watchDelay, l.watch)
	} else {
		l.timer.Reset(watchDelay)
	}
}

// end stops the watcher. It reports whether the connection's read deadline was changed.
func (l *disconnectWatcher) end() bool {
	if l.timer.Stop() {
		return false
	}
	l.mu.Lock()
	l.ended = true
	_ = l.socket.SetReadDeadline(time.Unix(1, 0))
	l.mu.Unlock()
	<-l.left
	return true
}

// watch waits until the client disconnects or the request ends.
func (l *disconnectWatcher) watch() {
	defer func() { l.left <- struct{}{} }()
	l.mu.Lock()
	if !l.ended {
		_ = l.socket.SetReadDeadline(time.Time{})
	}
	l.mu.Unlock()
	socket, err := l.socket.SyscallConn()
	if err != nil {
		return
	}
	// Poll without reading, because a pipelined request may have arrived.
	if socket.Read(gone) == nil {
		l.cancel()
	}
}

// gone reports whether the peer has closed the socket.
func gone(fd uintptr) bool {
	state := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(state, 0)
	return n > 0 && err == nil
}
