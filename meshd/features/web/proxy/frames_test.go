package proxy

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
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

// resetStreams counts and resets all streams.
func resetStreams(l net.Listener, code http2.ErrCode, count *atomic.Int64) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface)))
			frames := http2.NewFramer(conn, conn)
			frames.WriteSettings()
			for f, err := frames.ReadFrame(); err == nil; f, err = frames.ReadFrame() {
				if f.Header().Type == http2.FrameHeaders {
					count.Add(1)
					frames.WriteRSTStream(f.Header().StreamID, code)
				}
			}
		}()
	}
}

func TestResetStreamIsNotRepeated(t *testing.T) {
	c := newContainer(t)
	var received atomic.Int64
	go resetStreams(c.addTask(), http2.ErrCodeProtocol, &received)
	for _, body := range []string{"order", ""} {
		c.contains(textOf(c.caller(2).Post("http://"+vip, "text/plain", strings.NewReader(body))), "502")
		if got := received.Swap(0); got != 1 {
			t.Errorf("a POST of %q arrived %d times", body, got)
		}
	}
}

func TestRefusedStreamGoesToAnotherTask(t *testing.T) {
	c := newContainer(t)
	var refused atomic.Int64
	go resetStreams(c.addTask(), http2.ErrCodeRefusedStream, &refused)
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) })
	for via := c.caller(2); refused.Load() == 0 && !t.Failed(); {
		c.contains(postTo(via, "/"), "order")
	}
}
