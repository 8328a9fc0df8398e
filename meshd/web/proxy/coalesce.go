package proxy

import (
	"crypto/tls"
	"net"
	"runtime"
	"slices"

	"github.com/pires/go-proxyproto"
)

// coalescingConn is the connection beneath TLS. With HTTP/2, it coalesces responses that are ready at about the same time into one
// system call.
type coalescingConn struct {
	net.Conn
	join bool // set during the handshake
}

// Write implements io.Writer. The HTTP/2 server writes as soon as it has part of a response, and buffers further frames until
// that write returns. Yielding first lets all runnable goroutines queue their responses for the next write.
func (c *coalescingConn) Write(data []byte) (int, error) {
	if c.join {
		runtime.Gosched()
	}
	return c.Conn.Write(data)
}

// NetConn returns the underlying connection.
func (c *coalescingConn) NetConn() net.Conn { return c.Conn }

// enableCoalescing implements tls.Config.GetConfigForClient. It leaves the config unchanged, and enables write coalescing for clients
// that offer HTTP/2.
func enableCoalescing(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	conn := hello.Conn
	if front, ok := conn.(*proxyproto.Conn); ok {
		conn = front.Raw()
	}
	if c, ok := conn.(*coalescingConn); ok {
		c.join = slices.Contains(hello.SupportedProtos, "h2")
	}
	return nil, nil
}
