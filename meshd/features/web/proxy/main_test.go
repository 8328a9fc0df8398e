package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/features/web/storage"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// The tests run this program again with proxyCommand, so that the proxy is a separate process.
const proxyCommand = "test-proxy"

func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != proxyCommand {
		os.Exit(m.Run())
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1) // the tests have ended early
	}()
	useStaging()
	dir := os.Args[2]
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	err := Run(ctx, Config{
		Socket: filepath.Join(dir, "http.sock"), Storage: &certmagic.FileStorage{Path: os.Args[3]},
		Wake:    storage.New(storage.Config{Socket: message.Socket(dir), Logger: slog.Default()}).Wake,
		Version: strings.Join(os.Args[4:], " "), Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// deadline is the timeout for conditions that take milliseconds on an idle machine.
const deadline = 60 * time.Second

// node is a proxy with the addresses on which it listens.
type node struct {
	t           *testing.T
	dir         string
	storage     string
	http, https string
	control     *http.Client
	running     <-chan struct{} // closed when the last process that was started has ended
}

func newNode(t *testing.T) *node {
	t.Helper()
	return newNodeWith(t, t.TempDir())
}

// newNodeWith returns a node that shares its certificates with others.
func newNodeWith(t *testing.T, storage string) *node {
	t.Helper()
	dir, err := os.MkdirTemp("", "http") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	n := &node{t: t, dir: dir, storage: storage, http: freeAddress(t), https: freeAddress(t)}
	n.control = &http.Client{Timeout: deadline, Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "http.sock"))
	}}}
	n.start("one")
	return n
}

func freeAddress(t *testing.T) string { return certificatestest.FreeAddress(t) }

// scaled returns a size or a number of rounds, or a fifth of it with -short.
func scaled(n int64) int64 {
	if testing.Short() {
		return n / 5
	}
	return n
}

// start starts a proxy process and waits until it responds.
func (n *node) start(version string) {
	n.t.Helper()
	cmd := exec.Command("/proc/self/exe", proxyCommand, n.dir, n.storage, version)
	cmd.Stderr = n.t.Output()
	if _, err := cmd.StdinPipe(); err != nil {
		n.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		n.t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if _ = cmd.Wait(); cmd.ProcessState.ExitCode() == 66 { // the status of the race detector
			n.t.Error("the proxy has a data race")
		}
	}()
	n.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-ended:
		case <-time.After(deadline):
			n.t.Error("the proxy does not end")
			_ = cmd.Process.Kill()
		}
	})
	eventually.True(n.t, "the proxy answers", func() bool { return n.status().Version == version })
	n.running = ended
}

func (n *node) status() (s routing.Status) {
	if res, err := n.control.Get("http://proxy/status"); err == nil {
		defer res.Body.Close()
		_ = json.NewDecoder(res.Body).Decode(&s)
	}
	return s
}

// serve gives the proxy a state with services. The addresses are those of the node.
func (n *node) serve(services ...routing.Service) { n.put(routing.State{Services: services}) }

func (n *node) put(s routing.State) {
	n.t.Helper()
	if err := n.try(s); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) try(s routing.State) error {
	s.HTTP, s.HTTPS, s.AccessLog = []string{n.http}, []string{n.https}, filepath.Join(n.dir, "access.log")
	if s.ACME.Directory == "" {
		s.ACME.Directory = "https://127.0.0.1:1/nobody-listens-here" // the default is a real CA
	}
	body, err := json.Marshal(s)
	if err != nil {
		return err
	}
	req, err := http.NewRequest(http.MethodPut, "http://proxy/state", bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := n.control.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusNoContent {
		return fmt.Errorf("%s: %s", res.Status, text)
	}
	return nil
}

// client returns a client that connects to the node for every host name.
func (n *node) client() *http.Client {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		to := n.http
		if _, port, _ := net.SplitHostPort(addr); port == "443" || strings.HasSuffix(n.https, ":"+port) {
			to = n.https
		}
		return new(net.Dialer).DialContext(ctx, "tcp", to)
	}
	transport := &http.Transport{DialContext: dial, MaxIdleConnsPerHost: 100, ForceAttemptHTTP2: true}
	n.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: deadline, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// get returns the status, body and header of a response.
func (n *node) get(url string, headers ...string) (int, string, http.Header) {
	n.t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		if req.Header[name] = append(req.Header[name], value); name == "Host" {
			req.Host = value
		}
	}
	res, err := n.client().Do(req)
	if err != nil {
		n.t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		n.t.Fatal(err)
	}
	return res.StatusCode, string(body), res.Header
}

// task starts a server and returns it as a task.
func task(t *testing.T, id string, handler http.HandlerFunc) routing.Task {
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	return routing.Task{
		ID: id, Name: id, Weight: 1, Forwards: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(s.Listener.Addr().String())},
	}
}

// says returns a handler that responds with text.
func says(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) }
}

// service returns a service. labels omit the mesh.http prefix, as in "host=a.example tls=off".
func service(id, labels string, tasks ...routing.Task) routing.Service {
	s := routing.Service{ID: id, Name: id, Labels: map[string]string{}, Tasks: tasks}
	for l := range strings.SplitSeq(labels, " ") {
		k, v, _ := strings.Cut(l, "=")
		s.Labels["mesh.http."+k] = v
	}
	return s
}
