package web

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

var vips = []netip.AddrPort{netip.MustParseAddrPort("10.0.1.2:80"), netip.MustParseAddrPort("[fd01::2]:80")}

// container has its own user namespace, as with userns-remap. It has the virtual IPs itself. Each server sends its name for each byte.
type container struct {
	*testing.T
	ns *os.File
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newContainer(t *testing.T) container {
	need.Network(t)
	cmd := exec.Command("sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET}
	if err := cmd.Start(); err != nil {
		t.Skip("no user namespaces:", err)
	}
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", cmd.Process.Pid))
	t.Cleanup(func() { _, _, _ = cmd.Process.Kill(), cmd.Wait(), ns.Close() })
	must(t, err)
	c := container{t, ns}
	c.sh("ip link set lo up; ip addr add 10.0.1.2 dev lo; ip addr add fd01::2 dev lo nodad")
	eventually.True(t, "IPv6 works", func() bool { return strings.Contains(c.sh("ip -6 route show table local"), "fd01::2") })
	c.serve("task", vips[0].String(), vips[1].String(), "10.0.1.2:81")
	return c
}

func (c container) sh(script string) string {
	out, err := exec.Command("nsenter", "--net="+c.ns.Name(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		c.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

func (c container) serveProxy() {
	c.serve("proxy", fmt.Sprint("127.0.0.1:", routing.CallPort), fmt.Sprint("[::1]:", routing.CallPort))
}

func (c container) serve(name string, addresses ...string) {
	for _, at := range addresses {
		var l net.Listener
		must(c.T, link.InContainer(c.ns, func() (err error) { l, err = net.Listen("tcp", at); return err }))
		c.Cleanup(func() { l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go func() {
					defer conn.Close()
					for n, _ := io.CopyN(io.Discard, conn, 1); n > 0; n, _ = io.CopyN(io.Discard, conn, 1) {
						fmt.Fprintln(conn, name)
					}
				}()
			}
		}()
	}
}

// expect checks who serves new connections. again checks that they still work.
func (c container) expect(want string, to ...netip.AddrPort) (again func()) {
	c.Helper()
	var conns []net.Conn
	for _, a := range to {
		conn, err := link.Dial(c.Context(), c.ns, net.Dialer{Timeout: time.Minute}, "tcp", a)
		if err != nil {
			c.Error(err)
			continue
		}
		c.Cleanup(func() { conn.Close() })
		conns = append(conns, conn)
	}
	again = func() {
		c.Helper()
		for _, conn := range conns {
			var got string
			conn.SetDeadline(time.Now().Add(time.Minute))
			fmt.Fprint(conn, "?")
			if _, err := fmt.Fscanln(conn, &got); got != want {
				c.Errorf("%s is served by %q (%v), want %s", conn.RemoteAddr(), got, err, want)
			}
		}
	}
	again()
	return again
}

type proxy struct {
	state        routing.State
	during       func()
	err          error
	broken, dead bool
	unserved     []string
}

func (p *proxy) Set(s routing.State) error   { p.state = s; p.during(); return p.err }
func (p *proxy) ServesCalls() bool           { return !p.broken }
func (p *proxy) Unserved() ([]string, error) { return p.unserved, nil }
func (p *proxy) Runs() bool                  { return !p.dead }

// configure takes the path of each namespace as the ID of its task.
func configure(t *testing.T) (RedirectConfig, *proxy) {
	t.Parallel()
	p := &proxy{during: func() {}}
	return RedirectConfig{
		Proxy: p, Namespace: func(task string) string { return task }, File: filepath.Join(t.TempDir(), "calls"), Changed: func() {},
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}, p
}

func calling(callers ...container) routing.State {
	s := routing.State{Callees: []routing.Callee{{ID: "api"}}}
	for _, c := range callers {
		s.Callers = append(s.Callers, routing.Caller{Task: c.ns.Name(), Calls: vips})
	}
	return s
}

func TestProxyKnowsWhatIsRedirectedAndConnectionsLast(t *testing.T) {
	cfg, p := configure(t)
	c, r := newContainer(t), NewRedirector(cfg)
	c.serveProxy()
	direct := c.expect("task", vips...)
	p.during, p.err = func() { c.expect("task", vips...) }, errors.New("busy")
	if r.Set(calling(c)) == nil {
		t.Error("the proxy's error is lost")
	}
	p.err = nil
	must(t, r.Set(calling(c)))
	proxied := c.expect("proxy", vips...)
	c.expect("task", netip.AddrPortFrom(vips[0].Addr(), 81))
	direct()
	must(t, r.Set(routing.State{}))
	direct()
	proxied()
}

func TestNewContainerWaitsForTheProxyUnlessThatCannotStart(t *testing.T) {
	for _, want := range []string{"proxy", "task"} {
		t.Run(want, func(t *testing.T) {
			cfg, p := configure(t)
			path, woken := "", false
			cfg.Namespace, cfg.Changed = func(string) string { return path }, func() { woken = true }
			c, r := newContainer(t), NewRedirector(cfg)
			must(t, r.Set(calling(c)))
			path = c.ns.Name()
			if r.NamespaceChanged(path); !woken {
				t.Error("the proxy is not told")
			}
			for _, vip := range vips {
				done := make(chan func(), 1)
				go func() { done <- c.expect(want, vip) }()
				defer func() { <-done }()
			}
			eventually.True(t, "both calls wait", func() bool { return strings.Count(c.sh("ss -tn"), "SYN-SENT") == 2 })
			if p.broken = want == "task"; !p.broken {
				c.serveProxy()
			}
			must(t, r.Set(calling(c)))
		})
	}
}

func TestPrepareRedirectsOnlyWhatTheProxyKnows(t *testing.T) {
	cfg, _ := configure(t)
	c, r := newContainer(t), NewRedirector(cfg)
	c.serveProxy()
	must(t, r.Set(routing.State{Callees: []routing.Callee{{VIP: vips[0].Addr(), Protocols: map[uint16]string{80: "http"}}}}))
	r.Prepare(calling(c).Callers)
	c.expect("proxy", vips[0])
	c.expect("task", vips[1])
}

func TestCallerWithoutAListenerBalancesConnections(t *testing.T) {
	cfg, p := configure(t)
	c, r := newContainer(t), NewRedirector(cfg)
	must(t, r.Set(calling(c)))
	p.unserved = []string{c.ns.Name()}
	must(t, r.Set(calling(c)))
	c.expect("task", vips...)
	c.serveProxy()
	p.unserved = nil
	must(t, r.Set(calling(c)))
	c.expect("proxy", vips...)
}

func TestRestart(t *testing.T) {
	cfg, p := configure(t)
	stays, goes := newContainer(t), newContainer(t)
	stays.serveProxy()
	goes.serveProxy()
	must(t, NewRedirector(cfg).Set(calling(stays, goes)))
	p.state, p.during = routing.State{}, func() { stays.expect("proxy", vips...) }
	for _, p.dead = range []bool{false, true} {
		must(t, NewRedirector(cfg).Resume())
		if p.state.Needed() != p.dead {
			t.Errorf("dead = %t, and the proxy got %+v", p.dead, p.state)
		}
	}
	must(t, NewRedirector(cfg).Set(calling(stays)))
	goes.expect("task", vips...)
}

func TestBrokenAndUnchangedContainersAreLeftAlone(t *testing.T) {
	cfg, _ := configure(t)
	good, broken, r := newContainer(t), newContainer(t), NewRedirector(cfg)
	good.serveProxy()
	broken.sh("nft 'add table inet meshd_calls; add chain inet meshd_calls calls'")
	must(t, r.Set(calling(broken, good)))
	good.expect("proxy", vips...)
	if r.Redirects(broken.ns.Name(), vips[0]) || !r.Redirects(good.ns.Name(), vips[0]) {
		t.Error("Redirects differs from the kernel")
	}
	before := good.sh("nft -a list ruleset")
	if must(t, r.Set(calling(good))); good.sh("nft -a list ruleset") != before {
		t.Error("unchanged rules were written again")
	}
}

// IPVS in a container takes the packets that still have their mark at priority -98.
func TestRedirectedPacketsLoseTheirMark(t *testing.T) {
	cfg, _ := configure(t)
	c := newContainer(t)
	c.serveProxy()
	c.sh(`nft 'add table ip t; add chain t a { type filter hook output priority mangle; }; add rule t a tcp dport 80 meta mark set 7
		add chain t b { type filter hook output priority -98; }; add rule t b meta mark 7 drop'`)
	must(t, NewRedirector(cfg).Set(calling(c)))
	c.expect("proxy", vips[0])
}
