package dataplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/features/scaling/wake"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

// The holder of a daemon, and how often it has asked to wake the service.
var (
	synHolder *wake.Parker
	wakes     atomic.Int64
)

// holdCall sets the holds of a daemon, if it has any, and asks for its counts.
type holdCall struct{ Holds []plan.Hold }

func (c holdCall) on(b *ebpf.Balancer) (held, woken int) {
	if synHolder == nil {
		synHolder = wake.NewParker(func(string, string) { wakes.Add(1) }, slog.Default())
		b.OnHold(synHolder.Hold)
		go func() { _ = b.Suspects(context.Background(), func(ipvs.Suspect) {}) }()
	}
	if c.Holds != nil {
		synHolder.Set(c.Holds, policy.State{IngressVNI: meshVNI})
	}
	return synHolder.Held("web"), int(wakes.Load())
}

// holdLab has clients of all kinds at its first node.
type holdLab struct {
	*lab
	entry *node
	ways  []heldWay
}

type heldWay struct{ ns, to, seen string }

func newHoldLab(t *testing.T, env ...string) holdLab {
	l := newLab(t, env...)
	l.dual, l.dualUser = true, true
	n := l.nodes[0]
	c, six := l.task(n), netip.AddrPortFrom(n.six, published).String()
	l.out[c] = true
	for _, ns := range []string{l.client, c.ns, n.ns} { // no client helps by repeating its SYN
		l.sh("ip", "netns", "exec", ns, "nft", "add table inet once; add chain inet once out { type filter hook output priority 0; }; "+
			"add rule inet once out tcp flags == syn ct status confirmed drop")
	}
	return holdLab{l, n, []heldWay{
		{l.client, n.published(), clientAddr}, {l.client, six, clientSix},
		{c.ns, vip + ":7000", c.user.String()}, {c.ns, "[fd01::200]:7000", c.userSix.String()},
		{c.ns, n.published(), c.mesh.String()}, {c.ns, six, c.six.String()},
		{n.ns, n.published(), n.addr.String()}, {n.ns, "127.0.0.1:8080", n.addr.String()}, {n.ns, "[::1]:8080", n.six.String()},
	}}
}

// hold gives all virtual IPs and TCP ports the settings of h, and one backend.
func (l holdLab) hold(h plan.Hold, backend *task) {
	for _, c := range l.tasks {
		l.out[c] = c != backend
	}
	backend.draining = h.Sleeping
	var holds []plan.Hold
	l.change = func(_ *node, s *ipvs.State) {
		s.Services = append(s.Services, ipvs.Service{
			Key: ipvs.Key{VNI: userVNI, VIP: netip.MustParseAddr("fd01::200")}, Backends: []ipvs.Backend{{Addr: backend.userSix, Draining: h.Sleeping}},
		})
		for i, svc := range s.Services {
			h.Key, h.Service, h.Serving = svc.Key, "web", !h.Sleeping
			s.Services[i].Hold, holds = svc.Protocol != ipvs.UDP, append(holds, h)
		}
	}
	l.settle()
	l.ask(l.entry, request{Hold: &holdCall{holds}})
}

// track has network policy follow all connections to the ports in use.
func (l holdLab) track() {
	rules, err := policy.ParseFrom("any:7000-8080,any:7000/udp")
	l.check(err)
	side := policy.Side{Closed: true, Rules: rules}
	for _, n := range l.nodes {
		w := &policy.Workload{ID: "web", Kind: policy.Service, Name: "web", Policy: policy.Policy{From: side, To: side}}
		for _, a := range addrs(vip, "fd01::200") {
			w.Addresses = append(w.Addresses, policy.Address{VNI: userVNI, Addr: a})
		}
		for _, c := range l.tasks {
			for a, vni := range map[netip.Addr]uint32{c.user: userVNI, c.userSix: userVNI, c.mesh: meshVNI, c.six: meshVNI} {
				if c.node == n || vni == userVNI {
					w.Addresses = append(w.Addresses, policy.Address{VNI: vni, Addr: a, Task: c.ns, Local: c.node == n})
				}
			}
		}
		l.ask(n, request{Filter: &filterCall{Set: &policy.State{IngressVNI: meshVNI, Workloads: []*policy.Workload{w}}}})
	}
}

func (l holdLab) counts() response { return l.ask(l.entry, request{Hold: &holdCall{}}) }

func (w heldWay) call() error {
	s := &session{}
	if err := in(w.ns, func() (err error) { s.Conn, err = net.DialTimeout("tcp", w.to, 5*patience); return err }); err != nil {
		return fmt.Errorf("from %s: %w", w.ns, err)
	}
	defer s.Close()
	if err := s.greet("tcp"); err != nil || s.seen.Addr().String() != w.seen {
		return errors.Join(err, fmt.Errorf("%v is seen as %v", w, s.seen))
	}
	return s.echo("tcp", 5000)
}

// callAll calls in all ways while it runs meanwhile, and checks the results.
func (l holdLab) callAll(what string, want error, meanwhile func()) {
	l.t.Helper()
	results := make(chan error, len(l.ways))
	for _, w := range l.ways {
		go func() { results <- w.call() }()
	}
	meanwhile()
	for range l.ways {
		if err := <-results; !errors.Is(err, want) {
			l.t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	eventually.True(l.t, what+": nothing is held", func() bool { return l.counts().Held == 0 })
}

func TestConnectionsWaitForSleepingService(t *testing.T) {
	t.Parallel()
	waitForSleepingService(t, newHoldLab(t))
}

func TestConnectionsWaitWithDirectRouting(t *testing.T) {
	long.Only(t)
	t.Parallel()
	l := newHoldLab(t, "DATAPLANE_TEST_BYPASS=1", "DATAPLANE_TEST_DIRECT=1", "DATAPLANE_TEST_NOTCX=1")
	l.transport = overlay.TransportDirect
	waitForSleepingService(t, l)
}

func waitForSleepingService(t *testing.T, l holdLab) {
	defer l.blame()
	near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
	if len(l.env) == 0 {
		l.track()
	}
	l.hold(plan.Hold{Wait: time.Minute, Sleeping: true, Policy: policy.Policy{From: policy.Side{Closed: true}}}, far)
	l.callAll("against policy", syscall.ECONNREFUSED, func() {})
	l.hold(plan.Hold{Wait: time.Minute, Sleeping: true}, far)
	firewalled(l.lab, "UDP", l.tasks[0].ns, "udp4", vip+":7000", false, "")
	if len(l.env) == 0 {
		l.filter(l.entry, "add table inet fw; add chain inet fw input { type filter hook input priority 0; }; add rule inet fw input tcp dport 8080 reject with tcp reset")
		firewalled(l.lab, "the port", l.client, "tcp4", l.entry.published(), false, "")
		l.filter(l.entry, "delete table inet fw")
	}
	if r := l.counts(); r.Woken > 0 {
		t.Error("refused clients wake the service")
	}
	for _, sleeping := range []bool{true, false} {
		l.hold(plan.Hold{Wait: 20 * time.Millisecond, Sleeping: sleeping}, far)
		l.callAll("without a listener", syscall.ECONNREFUSED, func() {})
	}
	for _, backend := range []*task{near, far} {
		l.hold(plan.Hold{Wait: time.Minute, Sleeping: true}, backend)
		l.sh("ip", "netns", "exec", backend.ns, "nft", "add table inet seen; add chain inet seen out { type filter hook output priority 0; }; "+
			"add rule inet seen out tcp flags rst quota over 2000 bytes counter")
		woken := l.counts().Woken
		l.callAll("with a task that listens late", nil, func() {
			eventually.True(t, "all wait", func() bool { r := l.counts(); return r.Held == len(l.ways) && r.Woken > woken })
			l.hold(plan.Hold{Wait: time.Minute}, backend)
			eventually.True(t, "the task refuses several tries", func() bool {
				return !strings.Contains(l.sh("ip", "netns", "exec", backend.ns, "nft", "list", "table", "inet", "seen"), "packets 0 ")
			})
			l.serve(backend.ns, taskPort)
		})
	}
}
