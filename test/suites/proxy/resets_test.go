package proxy

import (
	"bytes"
	"context"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

// serveResets resets each stream with the code in its method, as in /before/2. With /after/2, it sends the response's header first.
func serveResets(conn net.Conn, runs *atomic.Int64) {
	defer conn.Close()
	io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface)))
	frames := http2.NewFramer(conn, conn)
	frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	frames.WriteSettings()
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for frame, err := frames.ReadFrame(); err == nil; frame, err = frames.ReadFrame() {
		switch f := frame.(type) {
		case *http2.SettingsFrame:
			if !f.IsAck() {
				frames.WriteSettingsAck()
			}
		case *http2.MetaHeadersFrame:
			runs.Add(1)
			when, text, _ := strings.Cut(f.PseudoValue("path")[1:], "/")
			if when == "after" {
				block.Reset()
				encoder.WriteField(hpack.HeaderField{Name: ":status", Value: "200"})
				encoder.WriteField(hpack.HeaderField{Name: "content-type", Value: "application/grpc"})
				frames.WriteHeaders(http2.HeadersFrameParam{StreamID: f.StreamID, BlockFragment: block.Bytes(), EndHeaders: true})
			}
			code, _ := strconv.Atoi(text)
			frames.WriteRSTStream(f.StreamID, http2.ErrCode(code))
		}
	}
}

// A call that its task resets gets the same status in all ways, and runs once.
func TestResets(t *testing.T) {
	needSite(t)
	t.Parallel()
	s := newService(t, "grpc")
	l, err := net.Listen("tcp", s.address(0).String())
	must(t, err)
	defer l.Close()
	var runs atomic.Int64
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go serveResets(conn, &runs)
		}
	}()
	s.setTasks(t, 0)
	want := map[string]string{}
	for _, w := range []way{direct, call, byName} {
		client, err := grpc.NewClient("passthrough:///"+s.at(w).String(), grpc.WithAuthority(s.host()), grpc.WithTransportCredentials(insecure.NewCredentials()))
		must(t, err)
		defer client.Close()
		for _, when := range []string{"before", "after"} {
			for _, code := range []http2.ErrCode{
				http2.ErrCodeNo, http2.ErrCodeProtocol, http2.ErrCodeInternal, http2.ErrCodeCancel, http2.ErrCodeEnhanceYourCalm, http2.ErrCodeInadequateSecurity,
			} {
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				method := "/" + when + "/" + strconv.Itoa(int(code))
				got := status.Code(client.Invoke(ctx, method, &emptypb.Empty{}, &emptypb.Empty{})).String() + ", runs " + strconv.FormatInt(runs.Swap(0), 10)
				if cancel(); w == direct {
					want[method] = got
				} else if got != want[method] {
					t.Errorf("%s %s the header, by %s: got %s, want %s", code, when, w, got, want[method])
				}
			}
		}
	}
}
