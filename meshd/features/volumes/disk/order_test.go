package disk

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
)

// pipes connects a client and a server in virtual time.
type pipes chan net.Conn

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p pipes) Close() error   { close(p); return nil }

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func clientOf(t *testing.T, h http.HandlerFunc) Client {
	p, server := make(pipes), &http.Server{Handler: h}
	go server.Serve(p)
	t.Cleanup(func() { server.Close() })
	return Client{&http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		p <- far
		return near, nil
	}}}
}

// rootOnly is an engine that has nothing but a directory.
type rootOnly struct {
	Engine
	dir string
}

func (e rootOnly) DataRoot(context.Context) (string, int, int, error) { return e.dir, 0, 0, nil }

func bareNode(t *testing.T) *Node {
	dir := t.TempDir()
	os.Mkdir(filepath.Join(dir, "volumes"), 0o700)
	n := New(Config{Engine: rootOnly{dir: dir}, Journal: filepath.Join(dir, "journal"), Logger: slog.New(slog.DiscardHandler)})
	return n
}

func TestOrdersLastWhileBothSidesRespond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = Order[int, int]("slow")
		n := bareNode(t)
		slow.Handle(n, func(ctx context.Context, in int, report func(Progress)) (int, error) {
			report(Progress{Step: "one"})
			report(Progress{Step: "two"})
			select {
			case <-ctx.Done():
			case <-time.After(3 * silence):
			}
			return in + 1, ctx.Err()
		})
		var steps []string
		out, err := slow.Give(t.Context(), clientOf(t, n.ServeHTTP), "a", 1, func(p Progress) { steps = slices.Compact(append(steps, p.Step)) })
		if out != 2 || err != nil || len(steps) != 2 {
			t.Errorf("want 2 after two steps, got %d, %v after %v", out, err, steps)
		}
		for lost, want := range map[string]string{renewPath: "not renewed", OrderPath + "slow": "not responded"} {
			c := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != lost {
					n.ServeHTTP(w, r)
					return
				}
				r.Body.Close()
				<-r.Context().Done()
			})
			if _, err := slow.Give(t.Context(), c, "a", 1, nil); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("without %s: got %v, want %q", lost, err, want)
			}
		}
	})
}

func TestLeftoversGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := bareNode(t)
		area, _ := n.area(t.Context())
		for _, name := range []string{"busy", "forgotten", scratchPrefix + "1"} {
			os.MkdirAll(filepath.Join(area.Dir, name, "data"), 0o700)
		}
		n.unready("forgotten")
		go n.hold(t.Context(), "busy", func(ctx context.Context, _ *job) error { <-ctx.Done(); return nil })
		defer n.Start(t.Context())()
		for _, want := range []int{2, 1} {
			time.Sleep(abandonAfter - time.Minute)
			if left, _ := os.ReadDir(area.Dir); len(left) != want || left[0].Name() != "busy" {
				t.Fatalf("want %d directories, got %v", want, left)
			}
		}
		if known := n.known(); len(known) != 1 {
			t.Errorf("want only the busy operation, got %v", known)
		}
	})
}

func FuzzResponse(f *testing.F) {
	f.Add([]byte(`{"Progress":{"Step":"\u001b[2J","Done":-1}}{"Status":409,"Error":"\u001b[2J"}`))
	f.Add([]byte(`{"Status":200,"Result":{}}`))
	f.Add([]byte(`{"Result":{}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, err := readResponse(bytes.NewReader(data), func(p Progress) {
			if p.Done < 0 || p.Total < 0 || len(p.Step) > maxStep || strings.Contains(p.Step, "\x1b") {
				t.Errorf("unsafe progress %#v", p)
			}
		})
		if err == nil && !bytes.Contains(data, []byte("200")) {
			t.Error("success without a result")
		}
		if err != nil && (len(err.Error()) > 2*maxError || strings.Contains(err.Error(), "\x1b")) {
			t.Errorf("unsafe error %q", err)
		}
	})
}
