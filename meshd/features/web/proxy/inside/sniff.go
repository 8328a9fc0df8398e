package inside

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// greetingTime is how long a client may be silent before it is suspected of waiting for a greeting, as in MySQL or SMTP.
const greetingTime = 2 * time.Second

// sniff waits for the first bytes of a connection, and returns what is foreign about them, or "". ok is false if there are none.
func (c *Caller) sniff(conn *net.TCPConn, to netip.AddrPort) (what string, ok bool) {
	first, err := peek(conn, greetingTime)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		ctx, cancel := context.WithTimeout(context.Background(), greetingTime)
		defer cancel()
		var greeted atomic.Bool
		go func() {
			if greeted.Store(c.greets(ctx, c.cfg.Task(to))); greeted.Load() {
				_ = conn.CloseRead() // ends peek
			}
		}()
		if first, _ = peek(conn, never); greeted.Load() {
			return "waits for the greeting of another protocol", false
		}
	}
	return foreign(first), len(first) > 0
}

// greets reports whether a task speaks first, and not in HTTP.
func (c *Caller) greets(ctx context.Context, task netip.AddrPort) bool {
	conn, err := c.Dial(ctx, net.Dialer{}, task)
	if err != nil {
		return false
	}
	defer conn.Close()
	first, _ := peek(conn.(*net.TCPConn), greetingTime)
	return len(first) > 0 && first[0] != 0 && first[0] != 'H' // the settings of HTTP/2, or a timeout of HTTP/1
}

// peek waits for the first bytes of a connection, and leaves them unread. It returns none if the connection ends.
func peek(conn *net.TCPConn, limit time.Duration) (first []byte, err error) {
	_ = conn.SetReadDeadline(time.Now().Add(limit))
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Read(func(fd uintptr) bool {
			first = make([]byte, 128)
			n, _, err := unix.Recvfrom(int(fd), first, unix.MSG_PEEK)
			first = first[:max(n, 0)]
			return !errors.Is(err, unix.EAGAIN)
		})
	}
	return first, err
}

// foreign describes first bytes that cannot begin a request. Otherwise it returns "". It never quotes them, since they may be a password.
func foreign(first []byte) string {
	line, _, whole := bytes.Cut(first, []byte("\n"))
	switch {
	case bytes.HasPrefix(first, []byte{0x16, 3}):
		return "sends TLS"
	case whole && !bytes.Contains(line, []byte(" HTTP/")), bytes.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\r' }):
		return "sends another protocol"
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
