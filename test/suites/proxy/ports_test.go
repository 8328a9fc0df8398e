package proxy

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// serveHTTP starts a server that responds with the field X-Forwarded-For. It returns the number of its connections so far.
func serveHTTP(t *testing.T, at netip.AddrPort) (*http.Server, *atomic.Int64) {
	l, err := net.Listen("tcp", at.String())
	must(t, err)
	return serveOn(t, l)
}

func serveOn(t *testing.T, l net.Listener) (*http.Server, *atomic.Int64) {
	var conns atomic.Int64
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "for ", r.Header.Get("X-Forwarded-For")) })}
	s.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			conns.Add(1)
		}
	}
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return s, &conns
}

// fetch returns the response of serveHTTP on a new connection.
func fetch(at netip.AddrPort, limit time.Duration) (string, error) {
	client := http.Client{Timeout: limit, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Get("http://" + at.String())
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return string(text), err
}

func refuses(at netip.AddrPort) bool {
	conn, err := net.DialTimeout("tcp", at.String(), deadline)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

const proxied = "for 198.18.0.3"

func init() { runtime.LockOSThread() } // the main thread stands for the namespace of the tests, and must not get into behindLink

// behindLink moves a service's virtual IP to another namespace, as in a cluster, and returns a function that listens there. On loopback,
// conntrack would not see the reset with which the caller's rules answer a SYN-ACK.
func behindLink(t *testing.T, s *service) (listen func() net.Listener) {
	site.mu.Lock()
	s.vip = netip.MustParseAddr("198.19.0.1")
	site.mu.Unlock()
	run := func(script string) error { return exec.Command("sh", "-ec", script, s.vip.String()).Run() }
	var l net.Listener
	asked, done := make(chan struct{}), make(chan error)
	go func() {
		runtime.LockOSThread() // the thread, its namespace and the link end with the goroutine
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			err = run("ip link add eth0 up type veth peer name far netns 1; ip address add $0 dev eth0; ip route add default dev eth0")
		}
		done <- err
		<-asked
		l, err = net.Listen("tcp", s.at(call).String())
		done <- err
		<-t.Context().Done()
	}()
	must(t, <-done)
	t.Cleanup(func() { run("ip link delete far") }) // before the next test needs the name
	must(t, run("ip link set far up; ip route add $0 dev far src 198.18.0.3"))
	return func() net.Listener {
		close(asked)
		must(t, <-done)
		return l
	}
}

// A declared port refuses connections while a direct one does.
func TestPortIsClosedWithoutAListener(t *testing.T) {
	needSite(t)
	t.Parallel()
	s := newService(t, "http")
	listen := behindLink(t, s)
	if s.setTasks(t); !refuses(s.at(call)) {
		t.Error("the port is open without a task")
	}
	if s.setTasks(t, 0); !refuses(s.at(call)) {
		t.Error("the port is open before the task listens")
	}
	// The first server stands for a task that the load balancer finds before the proxy does. A connection to it must wait for the proxy.
	other, past := serveOn(t, listen())
	var early syscall.RawConn
	connected, begun := make(chan net.Conn), make(chan struct{})
	go func() {
		d := net.Dialer{Timeout: deadline, Control: func(_, _ string, c syscall.RawConn) error { early = c; close(begun); return nil }}
		conn, _ := d.Dial("tcp", s.at(call).String())
		connected <- conn
	}()
	<-begun
	eventually.True(t, "the client repeats its SYN", func() (repeats bool) {
		early.Control(func(fd uintptr) {
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			repeats = err == nil && info.Retransmits > 0
		})
		return repeats
	})
	server, conns := serveHTTP(t, s.address(0))
	if conn := <-connected; conn == nil || conn.Close() != nil || past.Load() > 0 {
		t.Errorf("the early connection is %v, and %d have passed the proxy", conn, past.Load())
	}
	if got, err := fetch(s.at(call), deadline); got != proxied || conns.Load() != 1 {
		t.Errorf("got %q (%v) and %d connections at the task, want one through the proxy", got, err, conns.Load())
	}
	other.Close()
	server.Close()
	fetch(s.at(call), time.Second)
	eventually.True(t, "the port closes again", func() bool { return refuses(s.at(call)) })
}

func firewall(t *testing.T, rules string) {
	t.Helper()
	if out, err := exec.Command("nft", "add table inet own; delete table inet own; table inet own { "+rules+"\n}").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// A probe that gets no response, as from a caller whose network is not ready yet, opens no port.
func TestLostProbeOpensNoPort(t *testing.T) {
	needSite(t)
	s := newService(t, "http")
	defer firewall(t, "")
	firewall(t, "chain in { type filter hook input priority 0; ip daddr "+taskAddr(0).String()+" drop; }")
	if s.setTasks(t, 0); !refuses(s.at(call)) {
		t.Error("the port is open although no task listens")
	}
}

// A caller's own firewall judges a call by its real destination. If it blocks only the way to the proxy, that is reported.
func TestCallerWithAFirewall(t *testing.T) {
	needSite(t)
	site.mu.Lock()
	others := len(site.services)
	site.mu.Unlock()
	if others > 0 {
		t.Fatal("the firewall would disturb other tests")
	}
	s := newService(t, "http")
	serveHTTP(t, s.address(0))
	s.setTasks(t, 0)
	defer firewall(t, "")
	const out = "chain out { type filter hook output priority 0; "
	firewall(t, out+"policy drop; ip daddr 198.18.0.0/24 accept; }")
	if got, err := fetch(s.at(call), deadline/3); got != proxied {
		t.Errorf("behind a kill switch: got %q (%v), want a response through the proxy", got, err)
	}
	firewall(t, out+"ip daddr "+vip.String()+" tcp flags syn reject with tcp reset; }")
	if !refuses(s.at(call)) {
		t.Error("a call has passed a firewall that forbids it")
	}
	faults := func() string {
		var v routing.Vitals
		site.get(t, "/vitals", &v)
		return fmt.Sprint(v.Faults)
	}
	slowly := eventually.Within(3 * deadline).Every(100 * time.Millisecond)
	firewall(t, "chain in { type filter hook input priority 0; ip daddr 127.0.0.1 drop; }")
	slowly.True(t, "the firewall is reported", func() bool { return strings.Contains(faults(), "the firewall in caller blocks its calls") })
	firewall(t, "")
	slowly.True(t, "the report ends", func() bool { return !strings.Contains(faults(), "firewall") })
}
