package proxy

import (
	"bytes"
	"log/slog"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/caddyserver/certmagic"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/meshd/meshd/meshd/features/web/proxy/stall"
)

// full is a ResponseWriter whose client never reads.
type full struct {
	http.ResponseWriter
	ended chan struct{}
}

func (f full) Write([]byte) (int, error) {
	<-f.ended
	return 0, os.ErrDeadlineExceeded
}

func (f full) SetWriteDeadline(at time.Time) error {
	if at.Before(time.Now()) {
		close(f.ended)
	}
	return nil
}

func TestClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause = 90 * time.Second
		x := exchange{ResponseWriter: full{ended: make(chan struct{})}, request: &http.Request{ProtoMajor: 2}}
		x.stall.Begin(x.ResponseWriter, 2)
		time.Sleep(pause) // a task may be slow
		start := time.Now()
		if _, err := x.Write([]byte("answer")); err == nil || time.Since(start) != stall.Time {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		x.stall.End(2)
	})
}

// oneConn is a listener for one connection.
type oneConn chan net.Conn

func (l oneConn) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}
func (oneConn) Close() error   { return nil }
func (oneConn) Addr() net.Addr { return &net.TCPAddr{} }

// The end of a response is written after the handler returns. If HTTP/2 flow control blocks it, the stream is eventually reset,
// and the connection stays open.
func TestClientWithoutRoom(t *testing.T) {
	p, err := newProxy(Config{Storage: &certmagic.FileStorage{Path: t.TempDir()}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		s := p.server()
		s.Protocols.SetUnencryptedHTTP2(true)
		client, server := net.Pipe()
		l := make(oneConn, 1)
		l <- server
		go func() { _ = s.Serve(l) }()
		defer func() {
			client.Close()
			close(l)
		}()

		frames := http2.NewFramer(client, client)
		frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
		var headers bytes.Buffer
		encoder := hpack.NewEncoder(&headers)
		for _, h := range [][2]string{{":method", "GET"}, {":scheme", "http"}, {":authority", "shop.example"}, {":path", "/"}} {
			_ = encoder.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
		}
		start := time.Now()
		go func() {
			_, _ = client.Write([]byte(http2.ClientPreface))
			_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
			_ = frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: headers.Bytes(), EndStream: true, EndHeaders: true})
		}()
		for {
			frame, err := frames.ReadFrame()
			if err != nil {
				t.Fatal(err)
			}
			switch f := frame.(type) {
			case *http2.DataFrame:
				t.Fatal("data without room for it")
			case *http2.RSTStreamFrame:
				if took := time.Since(start); took < stall.Time || took > stall.StreamTime {
					t.Errorf("%v after %v", f, took)
				}
				return
			}
		}
	})
}
