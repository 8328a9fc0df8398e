package proxy

import (
	"net"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// A client cannot make the proxy allocate much memory by announcing a large frame.
func TestLargeFrame(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off"))
	conn, err := net.Dial("tcp", n.http)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(deadline))
	frames := http2.NewFramer(conn, conn)
	_, _ = conn.Write([]byte(http2.ClientPreface))
	_ = frames.WriteSettings()
	_, _ = conn.Write([]byte{0x10, 0, 0, byte(http2.FrameData), 0, 0, 0, 0, 1}) // the header of a 1 MiB frame
	for {
		frame, err := frames.ReadFrame()
		if err != nil {
			t.Fatal("the proxy waits for the frame: ", err)
		}
		if end, ok := frame.(*http2.GoAwayFrame); ok {
			if end.ErrCode != http2.ErrCodeFrameSize {
				t.Error(end)
			}
			return
		}
	}
}
