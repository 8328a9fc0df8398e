package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/overlay/nft/calls"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

var program = flag.String("proxy", need.Path("bin/meshd-http"), "the proxy to test")

const (
	// isolated is set in the environment once the tests have their own namespaces.
	isolated = "MESHD_TEST_ISOLATED"
	// deadline limits what takes milliseconds on an idle machine.
	deadline = 30 * time.Second
	// subnet has the addresses of the tests, with that of the clients. They exist only in their namespace.
	subnet = "198.18.0.3/24"
)

var (
	vip   = netip.MustParseAddr("198.18.0.1")
	entry = netip.MustParseAddrPort("198.18.0.2:80") // where the proxy serves host names
)

// taskAddr returns the address of a service's task. The first one has the number 0.
func taskAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{198, 18, 0, byte(10 + n)}) }

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "32") // the tests mostly wait
	flag.Parse()
	code, err := isolate(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// isolate runs the tests in new namespaces. The kernel ends all their processes with them.
func isolate(m *testing.M) (code int, err error) {
	if _, err := os.Stat(root + nodeJS); err != nil || !need.IsRoot() {
		return m.Run(), nil // needSite tells each test what is missing
	}
	if os.Getenv(isolated) != "" {
		stop, err := site.start()
		if err != nil {
			return 0, err
		}
		defer stop()
		return m.Run(), nil
	}
	const script = `ip link set lo up && ip address add ` + subnet + ` dev lo && exec "$@"`
	cmd := exec.Command("unshare", append([]string{"--net", "--pid", "--mount-proc", "--fork", "--kill-child", "sh", "-c", script, "sh"}, os.Args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), isolated+"=1"), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err = cmd.Run(); errors.As(err, new(*exec.ExitError)) {
		return cmd.ProcessState.ExitCode(), nil
	}
	return 0, err
}

// needSite begins each test that uses the site.
func needSite(t *testing.T) {
	t.Helper()
	need.Network(t)
	need.Tool(t, "proxy"+nodeJS)
}

// site is the proxy that all tests share. The tests play the part of meshd.
var site node

type node struct {
	control *http.Client

	mu       sync.Mutex
	services []*service
	lastPort uint16
}

func (n *node) start() (stop func(), err error) {
	dir, err := os.MkdirTemp("", "proxy")
	if err != nil {
		return nil, err
	}
	socket := filepath.Join(dir, "http.sock")
	n.lastPort, n.control = 8000, &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	cmd := exec.Command(*program, "--socket", socket, "--storage", dir, "--log-level", "warn")
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w; run make build", err)
	}
	stop = func() {
		cmd.Process.Kill()
		cmd.Wait()
		os.RemoveAll(dir)
	}
	return stop, eventually.Within(deadline).Try(n.apply)
}

// apply gives the proxy its state, and redirects the calls.
func (n *node) apply() error {
	ns, err := os.Open("/proc/self/ns/net")
	if err != nil {
		return err
	}
	defer ns.Close()
	state := routing.State{HTTP: []string{entry.String()}, ACME: routing.ACME{Directory: routing.Off}}
	caller := routing.Caller{Task: "caller", Service: "caller", Name: "caller", Namespace: fmt.Sprintf("/proc/%d/ns/net", os.Getpid())}
	for _, s := range n.services {
		route, callee := s.state()
		state.Services, state.Callees = append(state.Services, route), append(state.Callees, callee)
		caller.Calls = append(caller.Calls, s.at(call))
	}
	state.Callers = []routing.Caller{caller}
	text, _ := json.Marshal(state)
	req, _ := http.NewRequest(http.MethodPut, "http://proxy/state", bytes.NewReader(text))
	res, err := n.control.Do(req)
	if err != nil {
		return err
	}
	if res.Body.Close(); res.StatusCode != http.StatusNoContent {
		return fmt.Errorf("the proxy responds to its state with %s", res.Status)
	}
	return calls.Redirect(ns, caller.Calls, routing.CallPort)
}

// get decodes a response of the proxy's control socket, such as that of /vitals.
func (n *node) get(t testing.TB, path string, into any) {
	t.Helper()
	res, err := n.control.Get("http://proxy" + path)
	must(t, err)
	defer res.Body.Close()
	must(t, json.NewDecoder(res.Body).Decode(into))
}

// service has a declared port and a host name.
type service struct {
	vip      netip.Addr
	port     uint16
	protocol string // as in mesh.protocol
	tasks    []routing.Task
}

// newService returns a service without tasks. Their servers must listen at its address.
func newService(t testing.TB, protocol string) *service {
	site.mu.Lock()
	defer site.mu.Unlock()
	site.lastPort++
	s := &service{vip: vip, port: site.lastPort, protocol: protocol}
	site.services = append(site.services, s)
	t.Cleanup(func() {
		site.mu.Lock()
		defer site.mu.Unlock()
		site.services = slices.DeleteFunc(site.services, func(other *service) bool { return other == s })
		must(t, site.apply())
	})
	return s
}

func (s *service) name() string { return fmt.Sprint("s", s.port) }

// address returns where the server of a task listens.
func (s *service) address(task int) netip.AddrPort { return netip.AddrPortFrom(taskAddr(task), s.port) }

// setTasks tells the proxy which tasks serve. The others that it knows are draining.
func (s *service) setTasks(t testing.TB, serving ...int) {
	t.Helper()
	site.mu.Lock()
	defer site.mu.Unlock()
	for n := len(s.tasks); n <= slices.Max(append(serving, -1)); n++ {
		name := fmt.Sprint(s.name(), ".", n)
		s.tasks = append(s.tasks, routing.Task{
			ID: name, Name: name, Weight: 1, Port: s.port, Forwards: map[uint16]netip.AddrPort{s.port: s.address(n)},
		})
	}
	for n := range s.tasks {
		s.tasks[n].Draining = !slices.Contains(serving, n)
	}
	must(t, site.apply())
}

func (s *service) state() (routing.Service, routing.Callee) {
	route := routing.Service{
		ID: s.name(), Name: s.name(), Tasks: s.tasks, Labels: map[string]string{"mesh.http.host": s.host(), "mesh.http.tls": "off"},
	}
	if s.protocol == "grpc" {
		route.Labels["mesh.http.protocol"] = "h2c"
	}
	callee := routing.Callee{ID: s.name(), Name: s.name(), VIP: s.vip, Protocols: map[uint16]string{s.port: s.protocol}}
	callee.Ejection = routing.Ejection{After: 5, Within: 10 * time.Second, First: 10 * time.Second, Longest: time.Minute}
	for n, task := range s.tasks {
		callee.Tasks = append(callee.Tasks, routing.CalledTask{Task: task, Addr: taskAddr(n)})
	}
	return route, callee
}

func (s *service) host() string { return s.name() + ".example.org" }

// way is how a client reaches a service. In all ways, it must send the service's host name.
type way string

const direct, call, byName way = "direct", "call", "host name"

// at returns where a client connects to. The direct way leads to the first task.
func (s *service) at(w way) netip.AddrPort {
	return map[way]netip.AddrPort{direct: s.address(0), call: netip.AddrPortFrom(s.vip, s.port), byName: entry}[w]
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
