package upstream

import (
	"io"
	"net"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

// Tunnel is a connection to a task that has switched to another protocol.
type Tunnel struct{ conn *clientConn }

// Read implements io.Reader.
func (t *Tunnel) Read(into []byte) (int, error) { return t.conn.r.Read(into) }

// Close implements io.Closer.
func (t *Tunnel) Close() error { return t.conn.socket.Close() }

// Join copies in both directions until both have ended, or one fails.
func (t *Tunnel) Join(client net.Conn) {
	defer t.conn.Close()
	ended := make(chan bool, 2) // whether without an error
	pass := func(to net.Conn, from io.Reader) {
		_, err := io.Copy(struct{ io.Writer }{to}, from)
		if err == nil {
			err = http1.CloseWrite(to)
		}
		ended <- err == nil
	}
	go pass(t.conn.Conn, client)
	go pass(client, t)
	if <-ended {
		<-ended
	}
}
