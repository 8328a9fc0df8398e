package dataplane

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == standby.Command {
		standby.Serve(os.Args[2:])
		return
	}
	os.Exit(m.Run())
}

// serveUpstream starts a name server that knows all names.
func serveUpstream(t *testing.T) netip.AddrPort {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort("127.0.0.1:0")))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	go mdns.ActivateAndServe(nil, conn, mdns.HandlerFunc(func(w mdns.ResponseWriter, q *mdns.Msg) {
		reply := new(mdns.Msg).SetReply(q)
		record, _ := mdns.NewRR(q.Question[0].Name + " 0 A 192.0.2.1")
		reply.Answer, reply.RecursionAvailable = []mdns.RR{record}, true
		w.WriteMsg(reply)
	}))
	return conn.LocalAddr().(*net.UDPAddr).AddrPort()
}

func TestNamesResolveBetweenDaemons(t *testing.T) {
	upstream, client := serveUpstream(t), netip.MustParseAddr("127.0.0.1")
	at := netip.AddrPortFrom(netip.MustParseAddr("127.0.53.1"), upstream.Port())
	stateWith := func(web string) dns.State {
		return dns.State{
			Listen: []netip.AddrPort{at}, Upstreams: []netip.AddrPort{upstream},
			Zones:   map[string]dns.Zone{"net": {Names: map[string]dns.Name{"web": {Addrs: []netip.Addr{netip.MustParseAddr(web)}}}}},
			Clients: map[netip.Addr]dns.Client{client: {Zones: []string{"net"}}},
		}
	}
	lookup := func(network, name string) string {
		c := mdns.Client{Net: network, Timeout: time.Minute}
		reply, _, err := c.Exchange(new(mdns.Msg).SetQuestion(name, mdns.TypeA), at.String())
		switch {
		case err != nil:
			return err.Error()
		case len(reply.Answer) == 0:
			return mdns.RcodeToString[reply.Rcode]
		}
		return reply.Answer[0].(*mdns.A).A.String()
	}
	want := func(when, web, outside string) {
		t.Helper()
		for _, network := range []string{"udp", "tcp"} {
			if got := [2]string{lookup(network, "web."), lookup(network, "pay.test.")}; got != [2]string{web, outside} {
				t.Errorf("%s, over %s: got %q, want %s and %s", when, network, got, web, outside)
			}
		}
	}
	path := filepath.Join(t.TempDir(), "names.json")
	open := func() *Resolver {
		r, err := OpenResolver(standby.Config{Path: path, DriverDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	isFree := func() bool {
		conn, err := net.ListenPacket("udp", at.String())
		return err == nil && conn.Close() == nil
	}
	t.Cleanup(func() {
		eventually.Within(time.Minute).True(t, "the standbys end with their file", func() bool { os.Remove(path); return isFree() })
	})

	first := open()
	first.Set(stateWith("10.0.1.2"))
	eventually.Within(time.Minute).NoError(t, "the names are saved while the daemon runs", func() error {
		var saved dns.State
		if err := durable.ReadJSON(path, &saved); err != nil || len(saved.Zones) == 0 {
			return errors.Join(errors.New("no names"), err)
		}
		return nil
	})
	first.Close()
	want("without a daemon", "10.0.1.2", "192.0.2.1")

	second := open()
	want("before the next daemon has a view", "10.0.1.2", "192.0.2.1")
	second.Server.Set(stateWith("10.0.1.3"))
	second.keeper.Set(standby.Names{State: stateWith("10.0.1.3"), Limited: []netip.Addr{client}})
	eventually.Within(time.Minute).True(t, "the first standby has ended", func() bool {
		return !slices.ContainsFunc(make([]int, 100), func(int) bool { return lookup("tcp", "web.") != "10.0.1.3" })
	})
	second.Close()
	want("for a client with a policy", "10.0.1.3", "SERVFAIL")
}

// A task may reach its name server through a VPN, which a query from the node would bypass.
func TestNewDaemonAsksOnlyFromContainers(t *testing.T) {
	upstream, dir := serveUpstream(t), t.TempDir()
	r, err := OpenResolver(standby.Config{Path: filepath.Join(dir, "names.json"), DriverDir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	at, own := netip.AddrPortFrom(netip.MustParseAddr("127.0.53.2"), upstream.Port()), []netip.AddrPort{upstream}
	clients := map[netip.Addr]dns.Client{netip.MustParseAddr("127.0.0.1"): {Upstreams: own, Inside: own}}
	r.Server.Set(dns.State{Listen: []netip.AddrPort{at}, Clients: clients})
	var reply *mdns.Msg
	eventually.Within(time.Minute).NoError(t, "the resolver answers", func() error {
		reply, err = mdns.Exchange(new(mdns.Msg).SetQuestion("pay.test.", mdns.TypeA), at.String())
		return err
	})
	if reply.Rcode != mdns.RcodeServerFailure {
		t.Errorf("a task without a container gets:\n%v", reply)
	}
}
