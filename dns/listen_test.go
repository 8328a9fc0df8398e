package dns

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/meshd/meshd/test/support/eventually"
)

// isFree reports whether an address can be bound over UDP and TCP.
func isFree(addr string) bool {
	u, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	u.Close()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	l.Close()
	return true
}

// sockets returns the inodes of the unconnected UDP sockets and the listening TCP sockets of an
// IPv4 address (proc(5), /proc/net/tcp).
func sockets(t *testing.T, addr string) []string {
	t.Helper()
	a := netip.MustParseAddrPort(addr)
	ip := a.Addr().As4()
	local := fmt.Sprintf("%02X%02X%02X%02X:%04X", ip[3], ip[2], ip[1], ip[0], a.Port())
	var out []string
	for network, state := range map[string]string{"udp": "07", "tcp": "0A"} {
		data, err := os.ReadFile("/proc/self/net/" + network)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(data)) {
			if f := strings.Fields(line); len(f) > 9 && f[1] == local && f[3] == state {
				out = append(out, network+" "+f[9])
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// waitSockets waits until all sockets of an address are listed, and returns them. A server answers
// before it has opened all of them, and /proc may skip or repeat lines while other sockets change.
func waitSockets(t *testing.T, s *Server, addr string) (all []string) {
	t.Helper()
	eventually.Within(time.Minute).NoError(t, "sockets of "+addr, func() error {
		if all = sockets(t, addr); len(all) != s.cfg.Sockets+1 {
			return fmt.Errorf("got %q, want %d for UDP and one for TCP", all, s.cfg.Sockets)
		}
		return nil
	})
	return all
}

// exchangeAsync sends a query in the background. The channel receives the answer as text.
func exchangeAsync(network, addr, name string) <-chan string {
	out := make(chan string, 1)
	go func() {
		c := mdns.Client{Net: network, Timeout: 8 * time.Second}
		r, _, err := c.Exchange(new(mdns.Msg).SetQuestion(name, mdns.TypeA), addr)
		if err != nil {
			out <- err.Error()
			return
		}
		out <- describe(r)
	}()
	return out
}

func TestAddressAddedWhileRunning(t *testing.T) {
	s, first := run(t, Config{}, sample())
	second := freePort(t).String()
	before := waitSockets(t, s, first)
	s.Set(listening(sample(), second, first, second, "[::ffff:"+strings.Replace(second, ":", "]:", 1)))
	waitAnswers(t, second)
	for _, addr := range []string{first, second} {
		if got := describe(exchange(t, "udp", addr, "web.", mdns.TypeA)); got != "NOERROR [10.0.0.2]" {
			t.Errorf("%s: %s", addr, got)
		}
	}
	if after := waitSockets(t, s, first); !slices.Equal(before, after) {
		t.Errorf("sockets of the kept address: %q before, %q after", before, after)
	}
	// The address was listed twice.
	eventually.True(t, "as many sockets as the first", func() bool { return len(sockets(t, second)) == len(before) })
}

func TestAddressRemovedWhileRunning(t *testing.T) {
	s, kept := run(t, Config{}, sample())
	removed := freePort(t).String()
	s.Set(listening(sample(), kept, removed))
	waitAnswers(t, removed)
	conn, err := net.Dial("tcp", removed)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	before := waitSockets(t, s, kept)

	s.Set(listening(sample(), kept))
	eventually.True(t, "the address is free", func() bool { return isFree(removed) })
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := conn.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("TCP connection to the removed address: %v", err)
	}
	if after := waitSockets(t, s, kept); !slices.Equal(before, after) {
		t.Errorf("sockets of the kept address: %q before, %q after", before, after)
	}

	s.Set(listening(sample(), kept, removed))
	waitAnswers(t, removed)
	s.Set(State{})
	eventually.True(t, "all addresses are free", func() bool { return isFree(kept) && isFree(removed) })
}

// A client of another address has sent the same query first, and its address is removed while
// both wait for the upstream.
func TestRemovedAddressKeepsForwardedQueries(t *testing.T) {
	asked, released := make(chan struct{}, 10), make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	up := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		asked <- struct{}{}
		<-released
		address(w, r, "192.0.2.7")
	})
	s, kept := run(t, Config{Timeout: 5 * time.Second}, sample(up))
	removed := freePort(t).String()
	s.Set(listening(sample(up), kept, removed))
	waitAnswers(t, removed)

	first, err := mdns.DialTimeout("udp", removed, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if err := first.WriteMsg(new(mdns.Msg).SetQuestion("same.test.", mdns.TypeA)); err != nil {
		t.Fatal(err)
	}
	<-asked
	waiting := map[string]<-chan string{}
	for _, network := range []string{"udp", "tcp"} {
		for _, name := range []string{"same.test.", network + ".test."} {
			waiting[name+" over "+network] = exchangeAsync(network, kept, name)
		}
	}
	eventually.True(t, "all queries are forwarded", func() bool {
		s.forwards.mu.Lock()
		defer s.forwards.mu.Unlock()
		return s.forwards.perClient[netip.MustParseAddr("127.0.0.1")] == 1+len(waiting)
	})
	for range 10 {
		s.Set(listening(sample(up), kept, removed))
		s.Set(listening(sample(up), kept))
	}
	eventually.True(t, "the address is free", func() bool { return isFree(removed) })
	release()
	for what, answer := range waiting {
		if got := <-answer; got != "NOERROR [192.0.2.7]" {
			t.Errorf("%s: %s", what, got)
		}
	}
}

// Queries over UDP and one TCP connection are answered while other addresses come and go.
func TestNoQueryIsLostWhenAddressesChange(t *testing.T) {
	s, kept := run(t, Config{}, sample())
	before := waitSockets(t, s, kept)
	others := []string{freePort(t).String(), freePort(t).String(), freePort(t).String()}
	conns := map[string]*mdns.Conn{}
	for _, network := range []string{"udp", "tcp"} {
		conn, err := mdns.DialTimeout(network, kept, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns[network] = conn
	}
	random := rand.New(rand.NewPCG(1, 2))
	var list []string
	for i := range 300 {
		list = []string{kept}
		for _, o := range others {
			if random.IntN(2) == 0 {
				list = append(list, o)
			}
		}
		random.Shuffle(len(list), func(a, b int) { list[a], list[b] = list[b], list[a] })
		s.Set(listening(sample(), list...))
		for network, conn := range conns {
			conn.SetDeadline(time.Now().Add(5 * time.Second))
			m := new(mdns.Msg).SetQuestion("web.", mdns.TypeA)
			if err := conn.WriteMsg(m); err != nil {
				t.Fatalf("change %d, %s: %v", i, network, err)
			}
			if r, err := conn.ReadMsg(); err != nil || r.Id != m.Id || describe(r) != "NOERROR [10.0.0.2]" {
				t.Fatalf("change %d, %s: %v, %v", i, network, r, err)
			}
		}
	}
	for _, o := range others {
		eventually.True(t, o+" matches the last Set", func() bool {
			return (len(sockets(t, o)) == len(before)) == slices.Contains(list, o) && (len(sockets(t, o)) == 0) != slices.Contains(list, o)
		})
	}
	if after := waitSockets(t, s, kept); !slices.Equal(before, after) {
		t.Errorf("sockets of the kept address: %q before, %q after", before, after)
	}
}

func TestSetBeforeRun(t *testing.T) {
	early, last := freePort(t).String(), freePort(t).String()
	s := New(Config{})
	s.Set(listening(sample(), early))
	s.Set(listening(sample(), last))
	if !isFree(early) || !isFree(last) {
		t.Error("listens before Run")
	}
	stop := start(t, s)
	waitAnswers(t, last)
	if !isFree(early) {
		t.Error("listens on an address that was removed before Run")
	}
	stop()
	if !isFree(last) {
		t.Error("listens after Run")
	}
	s.Set(listening(sample(), early))
	if !isFree(early) {
		t.Error("listens on an address that was set after Run")
	}
}

func TestSetAfterRun(t *testing.T) {
	addr := freePort(t).String()
	s := New(Config{})
	start(t, s)
	eventually.True(t, "Run waits for changes", func() bool { return len(s.changed) == 0 })
	s.Set(listening(sample(), addr))
	waitAnswers(t, addr)
}

// An address is an upstream like any other after the resolver has stopped listening on it.
func TestIsSelfFollowsListenAddresses(t *testing.T) {
	s := New(Config{})
	a, b := netip.MustParseAddrPort("192.0.2.1:53"), netip.MustParseAddrPort("192.0.2.2:53")
	for _, own := range []netip.AddrPort{a, b} {
		s.Set(State{Listen: []netip.AddrPort{own}})
		for _, u := range []netip.AddrPort{a, b} {
			mapped := netip.AddrPortFrom(netip.AddrFrom16(u.Addr().As16()), u.Port())
			if s.fwd.isSelf(u) != (u == own) || s.fwd.isSelf(mapped) != (u == own) {
				t.Errorf("listening on %s: is %s self? %v", own, u, s.fwd.isSelf(u))
			}
		}
	}
}
