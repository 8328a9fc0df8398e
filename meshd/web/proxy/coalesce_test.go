package proxy

import (
	"crypto/tls"
	"net"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/pires/go-proxyproto"
)

// writes is a connection that calls a function at each write.
type writes struct {
	net.Conn
	called func()
}

func (w writes) Write(data []byte) (int, error) {
	w.called()
	return len(data), nil
}

// With HTTP/2, a write yields first, so that other responses can become ready.
func TestResponsesAreCoalesced(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, protocol := range []string{"h2", "http/1.1"} {
		var ready atomic.Bool
		joined := 0
		conn := &coalescingConn{Conn: writes{called: func() {
			if ready.Load() {
				joined++
			}
		}}}
		front := proxyproto.NewConn(conn)
		if _, err := enableCoalescing(&tls.ClientHelloInfo{Conn: front, SupportedProtos: []string{protocol}}); err != nil {
			t.Fatal(err)
		}
		const tries = 10
		for range tries {
			ready.Store(false)
			go ready.Store(true)
			_, _ = conn.Write(nil)
		}
		// Go's scheduler resumes the same goroutine after 1 in 61 yields.
		if (joined > tries/2) != (protocol == "h2") {
			t.Errorf("%s: other responses are joined in %d of %d cases", protocol, joined, tries)
		}
	}
}
