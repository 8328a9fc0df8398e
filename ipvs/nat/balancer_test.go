package nat

import (
	"errors"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ipvstest"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/savedrules"
)

func TestConforms(t *testing.T) {
	need.Kernel(t, need.NftNumgen)
	ipvstest.Conform(t, func(t *testing.T) func() ipvstest.Holder {
		runtime.LockOSThread() // never unlocked: the thread ends with the test
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Fatal(err)
		}
		return func() ipvstest.Holder { return New() }
	})
}

func TestConnectionsAreDistributedWithClientAddress(t *testing.T) {
	r := newRig(t)
	r.set(state(nil))
	for what, to := range ways() {
		for _, network := range []string{"tcp", "udp"} {
			n, seen, err := r.call(network, to)
			if want := addr4(client).String(); to.Addr().Is4() && seen != want || to.Addr().Is6() && seen != addr6(client).String() || err != nil {
				t.Errorf("%s, %s: %d takes the client for %s, %v", what, network, n, seen, err)
			}
		}
		if got := r.chosen("tcp", to); len(got) != lastBackend-client {
			t.Errorf("%s: connections went to %v", what, got)
		}
	}
}

func TestConnectionsFromNodeAndBackends(t *testing.T) {
	r := newRig(t)
	r.set(state(func(s *ipvs.Service) { s.PreferLocal = true }))
	for what, to := range ways() {
		for who, from := range map[string]string{"the node": r.node, "the only backend that is asked": r.ns(firstBackend)} {
			if from == r.node && to.Port() == 80 {
				continue // nodes have no route to VIPs
			}
			c, err := r.dial(from, "tcp", to)
			if err != nil {
				t.Errorf("%s calls %s: %v", who, what, err)
				continue
			}
			n, seen, err := ask(c)
			if n != firstBackend || err != nil {
				t.Errorf("%s calls %s: %d, %v", who, what, n, err)
			}
			// With the called address as the source, the reply leaves by the interface on which the connection arrived, even if the backend has several.
			if from != r.node && seen != to.Addr().String() {
				t.Errorf("%s calls %s, and sees %s as the client", who, what, seen)
			}
			_ = c.Close()
		}
	}
}

// A port that is published on a specific address takes precedence there over the same port published on all addresses.
func TestSpecificAddressHasPriority(t *testing.T) {
	r := newRig(t)
	s := state(nil)
	one := ways()["published port, other device"]
	for _, svc := range s.Services {
		if svc.Everywhere() && svc.Protocol == ipvs.TCP && svc.Backends[0].Addr.Is4() {
			svc.VIP, svc.Backends = one.Addr(), svc.Backends[1:2]
			s.Services = append(s.Services, svc)
		}
	}
	r.set(s)
	if got := r.chosen("tcp", one); got[firstBackend+1] != many {
		t.Errorf("at that address: %v", got)
	}
	if got := r.chosen("tcp", ways()["published port"]); len(got) != lastBackend-client {
		t.Errorf("at another one: %v", got)
	}
}

// An ejected backend keeps its connections, and gets no new ones.
func TestEjectedBackendKeepsConnections(t *testing.T) {
	r := newRig(t)
	r.set(state(func(s *ipvs.Service) { s.Backends = s.Backends[:1] }))
	to := ways()["virtual address"]
	c, err := r.dial(r.ns(client), "tcp", to)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	before, _, err := ask(c)
	r.set(state(func(s *ipvs.Service) { s.Backends[0].Ejected = true }))
	after, _, aerr := ask(c)
	if err := errors.Join(err, aerr); err != nil || before != firstBackend || after != firstBackend {
		t.Errorf("the connection went to %d, then to %d, %v", before, after, err)
	}
	if got := r.chosen("tcp", to); got[firstBackend] != 0 {
		t.Errorf("new connections: %v", got)
	}
}

func TestNoBackend(t *testing.T) {
	r := newRig(t)
	for what, change := range map[string]func(*ipvs.Service){
		"no backend": func(s *ipvs.Service) { s.Backends = nil },
		"none here":  func(s *ipvs.Service) { s.Backends, s.LocalOnly = s.Backends[1:], s.Published() },
	} {
		r.set(state(change))
		if _, _, err := r.call("tcp", ways()["published port"]); !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("%s: %v", what, err)
		}
	}
	r.set(ipvs.State{})
	if err := within(r.node, func() error {
		out, err := exec.Command("nft", "list", "tables").Output()
		if strings.Contains(string(out), Table) {
			t.Errorf("left: %s", out)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
}

func TestFlushedRulesAreDetected(t *testing.T) {
	r := newRig(t)
	held := func() (n int) {
		if err := within(r.node, func() error {
			s, err := r.b.Held()
			n = len(s.Services)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return n
	}
	r.set(state(nil))
	if held() != 6 {
		t.Fatalf("%d services are held", held())
	}
	for _, harm := range []string{"flush ruleset", "flush chain inet " + Table + " prerouting", "flush chain inet " + Table + " service-0", "delete table inet " + Table} {
		r.sh("ip", "netns", "exec", r.node, "nft", harm)
		if held() != 0 {
			t.Errorf("%s is not noticed", harm)
		}
		r.set(state(nil))
		if _, _, err := r.call("tcp", ways()["published port"]); err != nil || held() != 6 {
			t.Errorf("after %q and its repair: %v", harm, err)
		}
	}
}

// Other programs may write any user data to a rule, including a length that points past its end.
func TestForeignRulesAreDetected(t *testing.T) {
	r := newRig(t)
	r.set(state(nil))
	if err := within(r.node, func() error {
		c, err := nftables.New()
		if err != nil {
			return err
		}
		c.AddRule(&nftables.Rule{Table: table(), Chain: serviceChain(0), UserData: []byte{0, 200, 1}, Exprs: []expr.Any{&expr.Counter{}}})
		if err := c.Flush(); err != nil {
			return err
		}
		if s, err := r.b.Held(); err != nil || len(s.Services) != 0 {
			t.Errorf("held: %d services, %v", len(s.Services), err)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

// A machine that saves its firewall with "nft list ruleset" must be able to load it again, and the rules must then do the same.
func TestSavedRulesLoad(t *testing.T) {
	r := newRig(t)
	for _, algorithm := range []ipvs.Algorithm{ipvs.Maglev, ipvs.RoundRobin} {
		s := state(func(s *ipvs.Service) { s.Algorithm = algorithm })
		s.MeshAddr, s.TunnelAddr = netip.MustParseAddr("10.255.0.1"), netip.MustParseAddr("192.0.2.1")
		r.set(s)
		saved, err := exec.Command("ip", "netns", "exec", r.node, "nft", "list", "ruleset").Output()
		if err := errors.Join(err, savedrules.Check(string(saved))); err != nil {
			t.Fatal(err)
		}
		r.sh("ip", "netns", "exec", r.node, "nft", "flush ruleset\n"+string(saved))
	}
	for what, to := range ways() {
		if got := r.chosen("tcp", to); len(got) != lastBackend-client {
			t.Errorf("%s: connections went to %v", what, got)
		}
	}
}
