package inside

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// peek waits for the first bytes of a connection, and leaves them unread. It returns none if the connection ends.
func peek(conn *net.TCPConn) (first []byte) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Read(func(fd uintptr) bool {
			first = make([]byte, 128)
			n, _, err := unix.Recvfrom(int(fd), first, unix.MSG_PEEK)
			first = first[:max(n, 0)]
			return !errors.Is(err, unix.EAGAIN)
		})
	}
	return first
}

// foreign describes first bytes that cannot begin a request. Otherwise it returns "". It never quotes them, since they may be a password.
func foreign(first []byte) string {
	line, _, whole := bytes.Cut(first, []byte("\n"))
	switch {
	case bytes.HasPrefix(first, []byte{0x16, 3}):
		return "TLS"
	case whole && !bytes.Contains(line, []byte(" HTTP/")), bytes.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\r' }):
		return "another protocol"
	}
	return ""
}

// reject answers a connection with an error. The status line has the text too, because clients of other protocols show at most that.
func reject(conn *net.TCPConn, text string) {
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprintf(conn, "HTTP/1.1 400 %s\r\nConnection: close\r\n\r\n%[1]s\n", text)
	_ = conn.CloseWrite()
	_, _ = io.Copy(io.Discard, conn) // unread bytes would cause a reset
}
