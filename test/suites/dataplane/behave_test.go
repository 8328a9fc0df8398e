package dataplane

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ipvstest"
	"github.com/meshd/meshd/ipvs/lvs"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/test/support/eventually"
)

// behaving implements ipvstest.Rig with a client on the first node and backends on both nodes.
type behaving struct {
	*lab
	client   *task
	backends []*task
}

func newBehaving(t *testing.T, env ...string) *behaving {
	t.Helper()
	b := &behaving{lab: newLab(t, env...)}
	b.client = b.task(b.nodes[0])
	for i := range 4 {
		c := b.task(b.nodes[i%2])
		b.serve(c.ns, taskPort)
		b.backends = append(b.backends, c)
	}
	b.settle()
	b.lookUp(b.client)
	return b
}

func TestBehave(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"socket", "packet"} {
		t.Run(mode, func(t *testing.T) {
			b := newBehaving(t, "DATAPLANE_TEST_MODE="+mode)
			ipvstest.Behave(t, func(*testing.T) ipvstest.Rig { return b })
		})
	}
}

// With IPVS, virtual IPs are balanced inside of containers. The node still balances published ports, and connections of containers that IPVS does not cover yet.
// After a restart, a node may use another balancer.
func TestVIPsByIPVS(t *testing.T) {
	t.Parallel()
	if err := lvs.Supported(); err != nil {
		t.Skipf("%v; make test-long STEP=kernels runs this test on kernels with IPVS", err)
	}
	for name, driver := range map[string]overlay.Driver{"before eBPF": overlay.DriverEBPF, "before nftables": overlay.DriverBridge} {
		t.Run(name, func(t *testing.T) {
			env := "DATAPLANE_TEST_DRIVER=" + string(driver)
			b := newBehaving(t, env, "DATAPLANE_TEST_IPVS=1")
			b.out[b.client], b.spread = true, func(s *ipvs.Service) { s.Algorithm = ipvs.RoundRobin }
			b.settle()
			begun := b.session() // the container has no process yet, so the node balances its connections
			for _, c := range b.tasks {
				b.live(c)
			}
			b.ledInside(b.client)
			b.stays(begun, "opened before IPVS was set up")
			b.spreads()
			if driver == overlay.DriverEBPF { // virtual IPs answer pings only with eBPF
				b.check(ping(b.client.ns, vip))
			}

			inside := b.session()
			b.nodes[0].kill()
			b.stays(inside, "without a daemon")
			b.turn(env)
			if b.hasIPVS(b.client) {
				t.Error("IPVS is still set up although the node balances")
			}
			b.ends(inside, "through IPVS, which was removed")
			b.spreads()

			onNode := b.session()
			b.turn(env, "DATAPLANE_TEST_IPVS=1")
			b.ledInside(b.client)
			b.stays(onNode, "opened before IPVS was set up again")
			b.spreads()
		})
	}
}

// turn restarts the first node's daemon with another environment.
func (b *behaving) turn(env ...string) {
	b.t.Helper()
	b.nodes[0].kill()
	b.env = env
	b.start(b.nodes[0])
	b.settle()
}

// spreads calls the virtual IP and a published port. It checks that all backends answer, and that they see the client's address.
func (b *behaving) spreads() {
	b.t.Helper()
	for _, network := range []string{"tcp4", "udp4"} {
		from := map[string]int{}
		for range 8 {
			s, err := call(b.client.ns, network, fmt.Sprintf("%s:%d", vip, taskPort), 8000)
			b.check(err)
			if s.seen.Addr() != b.client.user {
				b.t.Fatalf("%s: the task sees %v, not the client's %v", network, s.seen, b.client.user)
			}
			from[s.server]++
		}
		if len(from) != 4 || from[b.backends[0].ns] != 2 {
			b.t.Errorf("%s: %v, want 2 of each", network, from)
		}
		s, err := call(b.lab.client, network, b.nodes[0].published(), 8000)
		b.check(err)
		if s.seen.Addr().String() != clientAddr {
			b.t.Errorf("%s, published: the task sees %v, not the client's %s", network, s.seen, clientAddr)
		}
	}
}

// session opens a TCP connection to the virtual IP.
func (b *behaving) session() ipvstest.Session {
	b.t.Helper()
	s, err := b.Open(ipvs.TCP)
	b.check(err)
	b.t.Cleanup(func() { s.Close() })
	_, err = s.Exchange()
	b.check(err)
	return s
}

func (b *behaving) stays(s ipvstest.Session, what string) {
	b.t.Helper()
	if _, err := s.Exchange(); err != nil {
		b.t.Errorf("a connection %s: %v", what, err)
	}
}

// ends waits until a connection is reset.
func (b *behaving) ends(s ipvstest.Session, what string) {
	b.t.Helper()
	eventually.True(b.t, "reset of a connection "+what, func() bool {
		_, err := s.Exchange()
		return errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EPIPE)
	})
}

func (l *lab) ledInside(c *task) {
	l.t.Helper()
	eventually.True(l.t, "IPVS is set up in a container", func() bool {
		l.settle()
		return l.hasIPVS(c)
	})
}

// hasIPVS reports whether a container's namespace has IPVS services.
func (l *lab) hasIPVS(c *task) bool {
	l.t.Helper()
	return strings.Contains(l.sh("ip", "netns", "exec", c.ns, "sh", "-c", "cat /proc/net/ip_vs || true"), "FWM")
}

// live runs a process in a container, so that the overlay can find its namespace.
func (l *lab) live(c *task) {
	l.t.Helper()
	if g := guestOf(c.ns); g != nil {
		p, err := g.Start([]string{"ip", "netns", "exec", c.ns, "sleep", "infinity"}, nil, io.Discard, nil)
		l.check(err)
		l.t.Cleanup(p.Kill)
		return
	}
	p := exec.Command("sleep", "infinity")
	l.check(in(c.ns, p.Start))
	l.t.Cleanup(func() { _, _ = p.Process.Kill(), p.Wait() })
}

// State implements ipvstest.Rig.
func (b *behaving) State() ipvs.State {
	s := b.balanceOf(b.nodes[0])
	s.Services = s.Services[:1]
	s.Services[0].Backends = nil
	for _, c := range b.backends {
		s.Services[0].Backends = append(s.Services[0].Backends, ipvs.Backend{Addr: c.user})
	}
	return s
}

// Set implements ipvstest.Rig.
func (b *behaving) Set(s ipvs.State) error {
	_, err := b.nodes[0].daemon.ask(request{IPVS: &s})
	return err
}

// Close implements ipvstest.Rig.
func (b *behaving) Close() error { return nil }

// Restart implements ipvstest.Rig.
func (b *behaving) Restart(t *testing.T) {
	t.Helper()
	n := b.nodes[0]
	n.kill()
	b.start(n)
	o := b.overlayOf(n)
	b.ask(n, request{Overlay: &o})
}

// Call implements ipvstest.Rig.
func (b *behaving) Call(p ipvs.Protocol) (netip.Addr, error) {
	s, err := b.Open(p)
	if err != nil {
		return netip.Addr{}, err
	}
	defer s.Close()
	return s.Exchange()
}

// Open implements ipvstest.Rig.
func (b *behaving) Open(p ipvs.Protocol) (ipvstest.Session, error) {
	network := map[ipvs.Protocol]string{ipvs.TCP: "tcp4", ipvs.UDP: "udp4"}[p]
	s, err := dial(b.client.ns, network, "", fmt.Sprintf("%s:%d", vip, taskPort))
	return &answered{s, network, b}, err
}

// answered is a session that finds the address of its backend.
type answered struct {
	*session
	network string
	rig     *behaving
}

// Exchange implements ipvstest.Session.
func (a *answered) Exchange() (netip.Addr, error) {
	if err := a.echo(a.network, 16); err != nil {
		return netip.Addr{}, err
	}
	for _, c := range a.rig.backends {
		if c.ns == a.server {
			return c.user, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("%q answered: %w", a.server, os.ErrInvalid)
}
