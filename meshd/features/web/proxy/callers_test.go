package proxy

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

const vip, vip6 = "127.9.0.1:80", "[fd00::9]:80"

// container is a network namespace with a caller. The tasks listen there too, so that only connections from inside reach them.
type container struct {
	*node
	ns    *os.File
	state routing.State
	tasks byte
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// onThread calls do on a thread that ends afterwards.
func onThread(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- do()
	}()
	return <-done
}

func (c *container) addCaller(name string) (ns *os.File) {
	c.must(onThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			ns, err = os.Open("/proc/thread-self/ns/net")
		}
		if err != nil {
			return err
		}
		return exec.Command("ip", "link", "set", "lo", "up").Run()
	}))
	c.t.Cleanup(func() { ns.Close() })
	c.state.Callers = append(c.state.Callers, routing.Caller{
		Task: name, Name: name, Service: name, Namespace: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.Fd()),
		Calls: []netip.AddrPort{netip.MustParseAddrPort(vip), netip.MustParseAddrPort(vip6)},
	})
	return ns
}

func newContainer(t *testing.T) *container {
	need.Network(t)
	t.Parallel()
	c := &container{node: newNode(t)}
	c.ns = c.addCaller("front")
	c.state.Callees = []routing.Callee{
		{ID: "api", Name: "api", VIP: netip.MustParseAddrPort(vip).Addr(), Protocols: map[uint16]string{80: "http"}},
	}
	c.run("ip", "address", "add", "fd00::9/128", "dev", "lo", "nodad")
	c.run("nft", fmt.Sprintf(`table inet t {
		chain calls { type nat hook output priority -110; ip daddr 127.9.0.1 tcp dport 80 redirect to %[1]d; ip6 daddr fd00::9 tcp dport 80 redirect to %[1]d; }
		chain out { type filter hook output priority 0; tcp sport %[1]d ct status dnat tcp flags rst tcp sequence 0 drop; }
		chain in { type filter hook input priority 0; }
	}`, routing.CallPort))
	return c
}

func (c *container) in(do func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(c.ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		return do()
	})
}

func (c *container) run(name string, args ...string) {
	cmd := exec.Command(name, args...)
	cmd.Stderr = c.t.Output()
	c.must(c.in(cmd.Run))
}

func (c *container) dial(ctx context.Context, to string) (conn net.Conn, err error) {
	err = c.in(func() error { conn, err = new(net.Dialer).DialContext(ctx, "tcp", to); return err })
	return conn, err
}

func (c *container) listen(at string) (l net.Listener) {
	c.must(c.in(func() (err error) { l, err = net.Listen("tcp", at); return err }))
	c.t.Cleanup(func() { l.Close() })
	return l
}

// addTask returns the listener of a new task.
func (c *container) addTask() net.Listener {
	c.tasks++
	a := netip.AddrFrom4([4]byte{127, 8, 0, c.tasks})
	l := c.listen(a.String() + ":80")
	c.change(func(s *routing.Callee) {
		s.Tasks = append(s.Tasks, routing.CalledTask{Task: routing.Task{ID: a.String(), Name: a.String(), Weight: 1}, Addr: a})
	})
	return l
}

func (c *container) change(do func(*routing.Callee)) {
	do(&c.state.Callees[0])
	c.put(c.state)
}

func (c *container) handle(l net.Listener, h http.HandlerFunc) {
	s := &http.Server{Handler: h, Protocols: new(http.Protocols)}
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	go s.Serve(l)
	c.t.Cleanup(func() { s.Close() })
}

func (c *container) caller(version int) *http.Client {
	via := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true, ExpectContinueTimeout: deadline, MaxIdleConnsPerHost: 10}
	via.DialContext = func(ctx context.Context, _, to string) (net.Conn, error) { return c.dial(ctx, to) }
	via.Protocols.SetHTTP1(version == 1)
	via.Protocols.SetUnencryptedHTTP2(version == 2)
	c.t.Cleanup(via.CloseIdleConnections)
	return &http.Client{Transport: via, Timeout: deadline}
}

// textOf returns the body of a response, or the error.
func textOf(res *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return string(text)
}

func postTo(via *http.Client, path string) string {
	return textOf(via.Post("http://"+vip+path, "text/plain", strings.NewReader("order")))
}

// say opens a connection and sends text.
func (c *container) say(text string) net.Conn {
	conn, err := c.dial(c.t.Context(), vip)
	c.must(err)
	c.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(deadline))
	fmt.Fprint(conn, text)
	return conn
}

func (c *container) contains(got, want string) {
	c.t.Helper()
	if !strings.Contains(got, want) {
		c.t.Errorf("got %q, want %q", got, want)
	}
}

func (c *container) faults() string {
	var v routing.Vitals
	c.must(json.Unmarshal([]byte(textOf(c.control.Get("http://proxy/vitals"))), &v))
	return fmt.Sprint(v.Faults)
}

// keepCalling repeats calls until stop is called. progress waits for some more.
func (c *container) keepCalling(calls ...func()) (progress, stop func()) {
	var count atomic.Int64
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(c.t.Context())
	for _, do := range slices.Repeat(calls, 3) {
		running.Go(func() {
			for ; ctx.Err() == nil && !c.t.Failed(); count.Add(1) {
				do()
			}
		})
	}
	return func() {
		want := count.Load() + 50
		eventually.True(c.t, "calls go on", func() bool { return count.Load() > want || c.t.Failed() })
	}, func() { cancel(); running.Wait() }
}

func TestCallsSurviveHandoverAndRestart(t *testing.T) {
	c := newContainer(t)
	for i := range long.Size(2, 300) {
		c.addCaller(fmt.Sprint(i))
	}
	c.handle(c.addTask(), says("done"))
	one, two, fresh := c.caller(1), c.caller(2), c.caller(1)
	fresh.Transport.(*http.Transport).DisableKeepAlives = true
	call := func(via *http.Client) func() { return func() { c.contains(postTo(via, "/"), "done") } }
	progress, stop := c.keepCalling(call(one), call(two), call(fresh))
	defer stop()
	progress()
	c.start("two")
	c.contains(c.faults(), "[]")
	progress()
	c.must(syscall.Kill(c.status().PID, syscall.SIGTERM))
	<-c.running
	c.start("three")
	c.put(c.state)
	progress()
}

func TestStopIsAHandoverWhileMeshdRuns(t *testing.T) {
	c := newContainer(t)
	c.handle(c.addTask(), says("done"))
	daemon, err := net.Dial("unix", filepath.Join(c.dir, "http.sock"))
	c.must(err)
	defer daemon.Close()
	fmt.Fprint(daemon, "GET /stopping HTTP/1.1\r\nHost: proxy\r\n\r\n")
	fresh, old := c.caller(1), c.running
	fresh.Transport.(*http.Transport).DisableKeepAlives = true
	progress, stop := c.keepCalling(func() { c.contains(postTo(fresh, "/"), "done") })
	defer stop()
	progress()
	c.must(syscall.Kill(c.status().PID, syscall.SIGTERM))
	line, _ := bufio.NewReader(daemon).ReadString('\n')
	c.contains(line, "200 OK")
	progress()
	time.Sleep(6 * time.Second) // a busy machine is slow to start a process
	c.start("two")              // it gets its state only by the handover
	<-old
	progress()
}

func TestCallsToAWithdrawnDestination(t *testing.T) {
	c := newContainer(t)
	c.handle(c.addTask(), says("task"))
	c.handle(c.listen(vip), says("kernel"))
	clients := []*http.Client{c.caller(1), c.caller(2), c.caller(1), c.caller(2)}
	for _, via := range clients {
		c.contains(postTo(via, "/"), "task")
	}
	c.state.Callers[0].Calls = c.state.Callers[0].Calls[1:]
	c.put(c.state)
	for _, via := range clients[:2] { // still redirected, which must not loop
		c.contains(postTo(via, "/"), "502")
	}
	c.run("nft", "flush chain inet t calls; add rule inet t calls tcp dport 1 redirect")
	ns, err := os.Readlink(c.state.Callers[0].Namespace)
	c.must(err)
	held := func() bool {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", c.status().PID))
		return slices.ContainsFunc(files, func(f string) bool { to, _ := os.Readlink(f); return to == ns })
	}
	c.put(routing.State{})
	if !held() {
		t.Error("the namespace is closed before its connections")
	}
	for _, via := range clients[2:] {
		c.contains(postTo(via, "/"), "kernel")
	}
	eventually.True(t, "the namespace is free", func() bool { return !held() })
}

func TestCallsOverIPv6BesideABrokenCaller(t *testing.T) {
	c := newContainer(t)
	c.state.Callers = append(c.state.Callers, routing.Caller{Task: "x", Name: "lost", Namespace: filepath.Join(c.dir, "missing")})
	c.handle(c.listen("[::1]:80"), says("six"))
	c.change(func(s *routing.Callee) {
		s.VIP, s.Tasks = netip.MustParseAddrPort(vip6).Addr(), []routing.CalledTask{{Task: routing.Task{ID: "a"}, Addr: netip.IPv6Loopback()}}
	})
	c.contains(textOf(c.caller(1).Get("http://"+vip6)), "six")
	c.contains(c.faults(), "calls of lost")
	c.contains(textOf(c.control.Get("http://proxy/unserved")), `["x"]`)
	if got := c.status().Listeners; len(got) > 0 {
		t.Errorf("got listeners %v without a route", got)
	}
}

func TestCallsInAnotherProtocol(t *testing.T) {
	c := newContainer(t)
	go func(l net.Listener) {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			fmt.Fprint(conn, "220 mail ready\r\n")
			defer conn.Close()
		}
	}(c.addTask())
	const want = "the label mesh.protocol of api declares 80/http"
	for _, first := range []string{"\x16\x03\x01\x02\x00", "*1\r\n$4\r\nPING\r\n", "\x00\x00\x00\x08\x04\xd2\x16\x2f", ""} {
		line, _ := bufio.NewReader(c.say(first)).ReadString('\n')
		c.contains(line, want)
	}
	c.contains(c.faults(), "front sends TLS, but "+want)
	c.contains(postTo(c.caller(1), "/"), want)
	c.contains(postTo(c.caller(2), "/"), want)
}

func TestCallsToADeadNodeEnd(t *testing.T) {
	long.Only(t)
	c := newContainer(t)
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/watch" {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})
	watch, err := c.caller(2).Get("http://" + vip + "/watch")
	c.must(err)
	defer watch.Body.Close()
	postTo(c.caller(1), "/")
	c.run("nft", "add rule inet t in ip daddr 127.8.0.1 drop")
	c.contains(postTo(c.caller(1), "/"), "502")
	_, err = io.ReadAll(watch.Body)
	c.contains(fmt.Sprint(err), "INTERNAL_ERROR")
}
