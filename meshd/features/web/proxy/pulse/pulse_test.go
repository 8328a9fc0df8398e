package pulse

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/internal/h2"
)

// freezer is the server's end of a connection. While it is frozen, the server gets nothing.
type freezer struct {
	net.Conn
	thawed atomic.Pointer[chan struct{}]
}

func (f *freezer) Read(into []byte) (int, error) {
	n, err := f.Conn.Read(into)
	if thawed := f.thawed.Load(); thawed != nil {
		<-*thawed
	}
	return n, err
}

func (f *freezer) freeze() (thaw func()) {
	thawed := make(chan struct{})
	f.thawed.Store(&thawed)
	return sync.OnceFunc(func() { close(thawed) })
}

// A silent stream lasts while its server answers, also between the parts of large frames. It ends when the server freezes for too long.
func TestSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		server := &freezer{Conn: far}
		h2.Serve(t.Context(), &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for buffer := make([]byte, 1); ; {
				w.(http.Flusher).Flush()
				if _, err := io.ReadFull(r.Body, buffer); err != nil {
					return
				}
				w.Write(buffer)
			}
		})}, server)
		var wanted, silent atomic.Bool
		client := h2.NewTransport(&http.Transport{}, func(context.Context, string) (net.Conn, error) {
			return Watch(near, &wanted, silent.Store), nil
		})
		body, say := io.Pipe()
		defer say.Close()
		req, _ := http.NewRequest(http.MethodPost, "http://task/", body)
		req.Header.Set("Large", strings.Repeat("\x7e", 50_000))
		res, err := client.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		echo := func(when string) {
			t.Helper()
			io.WriteString(say, "a")
			if _, err := io.ReadFull(res.Body, make([]byte, 1)); err != nil || silent.Load() {
				t.Fatalf("%s: %v, silent: %t", when, err, silent.Load())
			}
		}
		thaw := server.freeze()
		time.Sleep(time.Hour)
		thaw()
		echo("after a freeze without probes")
		wanted.Store(true)
		time.Sleep(time.Hour)
		echo("after an hour")
		thaw = server.freeze()
		if time.Sleep(DeadTime / 2); !silent.Load() {
			t.Error("the frozen server is not reported")
		}
		thaw()
		time.Sleep(2 * beat)
		echo("after a short freeze")
		defer server.freeze()()
		frozen := time.Now()
		if _, err := res.Body.Read(make([]byte, 1)); err == nil || time.Since(frozen) < DeadTime || time.Since(frozen) > DeadTime+quietTime+2*beat {
			t.Errorf("got %v after %v, want an error after about %v", err, time.Since(frozen), DeadTime)
		}
	})
}
