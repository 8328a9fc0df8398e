package lvs

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	moby "github.com/moby/ipvs"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ipvstest"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestBehaves(t *testing.T) {
	r := newRig(t)
	for name, to := range map[string]string{"IPv4": vip, "IPv6": vip6} {
		t.Run(name, func(t *testing.T) {
			r.vip = to
			ipvstest.Behave(t, func(*testing.T) ipvstest.Rig { return r })
		})
	}
}

func both() map[string]ipvs.Protocol {
	return map[string]ipvs.Protocol{"tcp": ipvs.TCP, "udp": ipvs.UDP}
}

func (r *rig) set(s ipvs.State) {
	r.t.Helper()
	r.check(r.Set(s))
}

// Backends see the client's address, over IPv4 and IPv6. A container also reaches itself through its own service.
func TestBackendsSeeTheClient(t *testing.T) {
	r := newRig(t)
	r.serve(r.client)
	s := r.State()
	r.vip = vip6
	s.Services = append(s.Services, r.State().Services...)
	own := s.Services[0]
	own.VIP, own.Algorithm = netip.MustParseAddr(ownVIP), ipvs.RoundRobin
	own.Backends = []ipvs.Backend{{Addr: r.client.addr}, {Addr: r.backends[0].addr}}
	s.Services = append(s.Services, own)
	r.set(s)
	for name, p := range both() {
		for to, want := range map[string]netip.Addr{vip: r.client.addr, vip6: r.client.addr6, ownVIP: r.client.addr} {
			answered := map[netip.Addr]int{}
			for range 4 {
				c, err := r.dial(r.client, p, to)
				r.check(err)
				for range 3 {
					who, err := c.Exchange()
					if err != nil || c.seen.Addr() != want {
						t.Errorf("%s to %s: the backend sees %s (%v), want %s", name, to, c.seen, err, want)
					}
					answered[who]++
				}
				c.Close()
			}
			if to == ownVIP && (answered[r.client.addr] != 6 || answered[r.backends[0].addr] != 6) {
				t.Errorf("%s to its own service: %v answered, want itself and the other one 6 times each", name, answered)
			}
		}
	}
}

// entry is a connection as IPVS lists it.
type entry struct {
	state   string
	expires time.Duration
}

// entries returns the IPVS connections of a container, by protocol.
func (r *rig) entries(c *container) map[string]entry {
	r.t.Helper()
	out := map[string]entry{}
	r.check(r.within(c, func() error {
		text, err := os.ReadFile("/proc/thread-self/net/ip_vs_conn")
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) > 8 && f[0] != "Pro" {
				seconds, _ := strconv.Atoi(f[8])
				out[f[0]] = entry{f[7], time.Duration(seconds) * time.Second}
			}
		}
		return err
	}))
	return out
}

// Idle connections are kept for as long as the kernel allows, and each container has our IPVS settings.
func TestSilentConnectionsAreKept(t *testing.T) {
	r := newRig(t)
	r.set(r.State())
	for _, p := range both() {
		c, err := r.Open(p)
		r.check(err)
		defer c.Close()
		_, err = c.Exchange()
		r.check(err)
	}
	held := r.entries(r.client)
	if e := held["TCP"]; e.state != "ESTABLISHED" || e.expires < 19*24*time.Hour {
		t.Errorf("TCP: %+v, want it kept for 20 days", e)
	}
	if e := held["UDP"]; e.expires < 3*time.Minute || e.expires > 5*time.Minute {
		t.Errorf("UDP: %+v, want it kept for 5 minutes", e)
	}
	r.check(r.within(r.client, func() error {
		for name, want := range map[string]string{"vs/conn_reuse_mode": "1", "vs/expire_nodest_conn": "1", "vs/expire_quiescent_template": "1"} {
			if got, err := os.ReadFile(switchPath(name)); err != nil || strings.TrimSpace(string(got)) != want {
				t.Errorf("%s: %q, %v, want %s", name, got, err, want)
			}
		}
		return nil
	}))
	r.check(r.within(r.backends[0], func() error {
		if got, err := os.ReadFile(switchPath("vs/expire_nodest_conn")); err != nil || strings.TrimSpace(string(got)) != "0" {
			t.Errorf("a namespace that holds nothing of ours: %q, %v", got, err)
		}
		return nil
	}))
}

// A new connection from a reused client port is balanced again.
func TestReusedPort(t *testing.T) {
	r := newRig(t)
	s := r.State()
	s.Services[0].Algorithm, s.Services[0].Backends = ipvs.RoundRobin, s.Services[0].Backends[:2]
	r.set(s)
	answered := map[netip.Addr]int{}
	for range 4 {
		c, err := r.dialFrom(r.client, &net.TCPAddr{Port: 40000}, ipvs.TCP, vip)
		r.check(err)
		who, err := c.Exchange()
		r.check(err)
		answered[who]++
		r.check(c.Conn.(*net.TCPConn).SetLinger(0)) // closes with a reset, so that the port is free at once
		r.check(c.Close())
	}
	if len(answered) != 2 {
		t.Errorf("%v answered, want both in turn", answered)
	}
}

// The client's port may be that of a direct connection to the backend, which has just been closed.
func TestPortOfDirectConnection(t *testing.T) {
	r := newRig(t)
	s := r.State()
	s.Services[0].Backends = s.Services[0].Backends[:1]
	r.set(s)
	r.sh("ip", "netns", "exec", r.client.ns, "sysctl", "net.ipv4.ip_local_port_range=40000 40000")
	for _, to := range []string{r.backends[0].addr.String(), vip} {
		c, err := r.dial(r.client, ipvs.TCP, to)
		r.check(err)
		_, err = c.Exchange()
		r.check(errors.Join(err, c.Conn.(*net.TCPConn).CloseWrite()))
		_, err = io.ReadAll(c)
		r.check(errors.Join(err, c.Close()))
	}
	out, err := exec.Command("ip", "netns", "exec", r.client.ns, "nstat", "-as", "TcpExtTCPSynRetrans").Output()
	if err != nil || strings.Contains(string(out), "SynRetrans") {
		t.Errorf("the client missed the response to its SYN: %s %v", out, err)
	}
}

func TestWithoutBackend(t *testing.T) {
	r := newRig(t)
	s := r.State()
	s.Services[0].Backends = nil
	r.set(s)
	for name, p := range both() {
		// Sending fails with EPERM if the kernel drops the datagram on output.
		if _, err := r.Call(p); !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.EPERM) {
			t.Errorf("%s: %v, want it refused at once", name, err)
		}
	}
}

// A container sees VIPs of its own networks only.
func TestVIPsOfOtherNetworksAreAbsent(t *testing.T) {
	r := newRig(t)
	s := r.State()
	s.Services[0].VNI++
	r.set(s)
	r.check(r.within(r.client, func() error {
		sp, err := openNamespace(nil, maxEntries())
		if err != nil {
			return err
		}
		defer sp.close()
		if len(sp.held)+len(sp.strays)+len(sp.marks) > 0 {
			t.Errorf("it holds %v, %v", sp.held, sp.marks)
		}
		return nil
	}))
}

func TestContainersThatStartLater(t *testing.T) {
	r := newRig(t)
	late := &container{ns: "none", addr: netip.MustParseAddr("10.1.0.20"), addr6: netip.MustParseAddr("fd00:1::20")}
	s := r.State()
	s.Clients = append(s.Clients, late.client())
	r.backends = append(r.backends, late)
	r.set(s)
	ctx, stop := context.WithCancel(t.Context())
	ran := make(chan error, 1)
	go func() { ran <- r.Run(ctx) }()
	defer func() { stop(); <-ran }()
	made := r.container(20)
	r.mu.Lock() // Run also reads late
	*late = *made
	r.mu.Unlock()
	eventually.True(r.t, "the new container is led", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		_, ok := r.synced[late.client().Addrs[0]]
		return ok
	})
	c, err := r.dial(late, ipvs.TCP, vip)
	r.check(err)
	defer c.Close()
	if _, err := c.Exchange(); err != nil {
		t.Error(err)
	}
}

// Changes by another program are reported and repaired. Connections to a backend that was deleted from IPVS may be
// reset. The others continue.
func TestDriftIsReportedAndRepaired(t *testing.T) {
	r := newRig(t)
	r.set(r.State())
	for name, drift := range map[string]struct {
		harm   func(*namespace) error
		mayEnd bool
	}{
		"ipvsadm -C":     {harm: func(s *namespace) error { return s.ipvs.Flush() }, mayEnd: true},
		"nft flush":      {harm: func(*namespace) error { return putTable(nil) }},
		"other timeouts": {harm: func(s *namespace) error { return s.ipvs.SetConfig(&moby.Config{TimeoutTCP: time.Minute}) }},
		"another switch": {harm: func(*namespace) error { return os.WriteFile(switchPath("vs/conn_reuse_mode"), []byte("0"), 0) }},
		"no backends": {mayEnd: true, harm: func(s *namespace) (err error) {
			web := netip.MustParseAddr(vip)
			for _, b := range r.backends {
				err = errors.Join(err, s.ipvs.DelDestination(address(key{vip: web}, s.marks[web]), destination(b.addr, 0)))
			}
			return err
		}},
	} {
		open, err := r.Open(ipvs.TCP)
		r.check(err)
		with, err := open.Exchange()
		r.check(err)
		r.check(r.within(r.client, func() error {
			s, err := openNamespace(nil, maxEntries())
			if err != nil {
				return err
			}
			defer s.close()
			return drift.harm(s)
		}))
		if d, err := r.Damage(); err != nil || len(d) == 0 {
			t.Errorf("%s: noticed %v, %v", name, d, err)
		}
		r.set(r.State())
		if d, err := r.Damage(); err != nil || len(d) > 0 {
			t.Errorf("%s: left after the repair: %v, %v", name, d, err)
		}
		if _, err := r.Call(ipvs.TCP); err != nil {
			t.Errorf("%s: after the repair: %v", name, err)
		}
		if who, err := open.Exchange(); (err != nil || who != with) && !(drift.mayEnd && errors.Is(err, syscall.ECONNRESET)) {
			t.Errorf("%s: on a connection to %v that was there before %v answers, %v", name, with, who, err)
		}
		open.Close()
	}
	r.check(r.Remove())
	if _, err := r.Call(ipvs.TCP); err == nil {
		t.Error("the VIP answers though all was removed")
	}
}

// A container can fill IPVS with entries. They are then removed without being read.
func TestNamespaceWithTooManyEntriesIsEmptied(t *testing.T) {
	r := newRig(t)
	r.set(r.State())
	const most = 5 // the kernel's list has three header lines
	r.check(r.within(r.client, func() error {
		if _, err := openNamespace(nil, most); !errors.Is(err, errTooManyEntries) {
			t.Errorf("with more entries than allowed: %v", err)
		}
		if err := removeAll(); err != nil {
			return err
		}
		s, err := openNamespace(nil, most)
		if err == nil {
			s.close()
		}
		return err
	}))
	if d, err := r.Damage(); err != nil || len(d) == 0 {
		t.Errorf("noticed %v, %v", d, err)
	}
	r.set(r.State())
	if _, err := r.Call(ipvs.TCP); err != nil {
		t.Error(err)
	}
}
