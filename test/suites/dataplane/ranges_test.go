package dataplane

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// By IP version: a machine behind the router, the router's address on that link, and a second address on the user network.
var (
	behind  = addrs("198.51.100.2", "2001:db8:8::2")
	nearEnd = addrs("198.51.100.1", "2001:db8:8::1")
	seconds = addrs("10.0.1.150", "fd01::150")
)

// rangesLab has a router with a site behind it. The first two tasks are its clients.
type rangesLab struct {
	*policyLab
	router *task
	site   string
	routed []string
}

// testRanges runs in the lab of TestPolicy, with a router on each node in turn. New daemons log to parent.
func (l *policyLab) testRanges(parent *testing.T) {
	for _, n := range l.nodes {
		l.sh("ip", "netns", "exec", n.ns, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
		for _, gateway := range outside { // without eBPF, refusals need some route to the range
			l.sh("ip", "-n", n.ns, "route", "replace", "default", "via", gateway.String())
		}
	}
	for i, routed := range [][]string{{"198.51.100.0/24", "2001:db8:8::/64"}, {"0.0.0.0/0", "::/0"}} {
		r := &rangesLab{policyLab: l, router: l.tasks[2+i], routed: routed}
		r.connectSite()
		r.restrict(nil)
		if i == 1 {
			r.addOwnRoutes()
		}
		if *policyAll { // a daemon that has no state yet must leave the ranges alone
			var err error
			n := r.router.node
			n.daemon.kill()
			n.daemon, err = startDaemon(parent, n, n.env)
			l.check(err)
		}
		r.testReach()
		r.testForgery()
		r.testPolicy()
		if i == 0 {
			r.testDevice()
		} else {
			r.testRemoval()
		}
	}
}

func (l *rangesLab) batch(ns, format string, args ...any) {
	l.t.Helper()
	l.sh("sh", "-c", `echo "$1" | tr ';' '\n' | ip -n "$0" -batch -`, ns, fmt.Sprintf(format, args...))
}

// connectSite links the site to the router. Only the router knows that the way there is narrow.
func (l *rangesLab) connectSite() {
	l.site = l.namespace("site")
	l.batch(l.router.ns, "link add site up type veth peer name eth0 netns %s", l.site)
	l.sh("ip", "netns", "exec", l.router.ns, "sh", "-c", "echo 1 | tee /proc/sys/net/ipv[46]/conf/all/forwarding")
	for v, bits := range []int{24, 64} {
		l.batch(l.site, "link set eth0 up;addr add %s/%d dev eth0 nodad;route add default via %s", behind[v], bits, nearEnd[v])
		l.batch(l.router.ns, "addr add %s/%d dev site nodad;route add %s dev site mtu lock 1300;addr add %s dev eth1 nodad preferred_lft 0", nearEnd[v], bits, behind[v], seconds[v])
	}
	l.serveAt(l.site, behind, taskPort, taskPort+1)
	l.serveAt(l.router.ns, seconds, taskPort)
	l.announce()
}

func (l *rangesLab) announce() {
	for _, n := range l.nodes {
		s := l.overlayOf(n)
		for v, routed := range l.routed {
			r := overlay.Range{Via: l.router.onUser()[v], Routers: []string{l.router.ns}}
			if n != l.router.node {
				r.Node = l.router.node.addr
			}
			for _, r.Prefix = range []netip.Prefix{netip.MustParsePrefix(routed), netip.PrefixFrom(seconds[v], seconds[v].BitLen())} {
				s.Networks[1].Ranges = append(s.Networks[1].Ranges, r)
			}
		}
		if n != l.router.node {
			s.Networks = append(s.Networks, overlay.Network{ID: "other", VNI: userVNI + 1, Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.2.0/24")}})
		}
		l.ask(n, request{Overlay: &s})
	}
}

// addOwnRoutes does what containers must do for a default range. The routes of the earlier ranges are gone by then.
func (l *rangesLab) addOwnRoutes() {
	for _, c := range l.tasks[:2] {
		if left := l.sh("sh", "-c", "ip -n $0 route show table all; ip -n $0 rule; ip -n $0 -6 rule", c.ns); strings.Contains(left, "proto 109") {
			l.t.Errorf("a container has routes for removed ranges:\n%s", left)
		}
		for v, via := range l.router.onUser() {
			l.batch(c.ns, "route add %s via %s", behind[v], via)
		}
	}
}

// reaches sends more than fits into the router's link, so TCP works only if the router's ICMP errors arrive.
func (l *rangesLab) reaches(ns string, from, to netip.Addr) {
	l.t.Helper()
	for network, size := range map[string]int{"tcp": 20000, "udp": 100} {
		s, err := call(ns, network, netip.AddrPortFrom(to, taskPort).String(), size)
		if l.check(err); s.seen.Addr() != from {
			l.t.Errorf("%s sees %s over %s, want %s", to, s.seen, network, from)
		}
	}
}

func (l *rangesLab) testReach() {
	for _, c := range l.tasks[:2] {
		l.sh("sh", "-c", "ip -n $0 route flush cache; ip -n $0 -6 route flush cache", c.ns)
	}
	for v := range 2 {
		l.reaches(l.site, behind[v], vips[v])
		for _, c := range l.tasks[:2] {
			l.reaches(c.ns, c.onUser()[v], behind[v])
			l.reaches(c.ns, c.onUser()[v], seconds[v])
			l.reaches(l.site, behind[v], c.onUser()[v])
		}
	}
}

// testForgery sends datagrams that must be dropped, and then one that must be the first to arrive.
func (l *rangesLab) testForgery() {
	for _, c := range l.tasks[:2] {
		var server *net.UDPConn
		l.check(in(c.ns, func() (err error) {
			server, err = net.ListenUDP("udp", nil)
			return errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/all/rp_filter", []byte("0"), 0), os.WriteFile("/proc/sys/net/ipv4/conf/eth1/rp_filter", []byte("0"), 0))
		}))
		for v, unused := range addrs("10.0.1.99", "fd01::99") {
			to := netip.AddrPortFrom(c.onUser()[v], netip.MustParseAddrPort(server.LocalAddr().String()).Port())
			for _, other := range l.tasks[4:] {
				l.sendAs(other, to, behind[v], seconds[v])
				l.sendAs(l.router, to, other.onUser()[v], other.onMesh()[v], vips[v], unused)
			}
			if v == 0 && c.node != l.router.node {
				l.sendAs(l.router, to, netip.MustParseAddr("10.0.2.5"))
			}
			if v == 1 { // the source of router advertisements
				l.sendAs(l.router, to, netip.MustParseAddr("fe80::1").WithZone(strings.TrimSpace(l.sh("ip", "netns", "exec", l.router.ns, "cat", "/sys/class/net/eth1/ifindex"))))
			}
			l.sendAs(l.router, to, nearEnd[v])
			l.check(server.SetDeadline(deadline()))
			if _, from, err := server.ReadFromUDPAddrPort(make([]byte, 1)); err != nil || from.Addr().Unmap() != nearEnd[v] {
				l.t.Errorf("%s got a datagram from %s (%v), want %s", to, from, err, nearEnd[v])
			}
		}
		l.check(server.Close())
	}
}

func (l *rangesLab) sendAs(c *task, to netip.AddrPort, sources ...netip.Addr) {
	l.t.Helper()
	for _, from := range sources {
		d := net.Dialer{LocalAddr: &net.UDPAddr{IP: from.AsSlice(), Zone: from.Zone()}, Control: func(_, _ string, raw syscall.RawConn) error {
			return raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_IP, syscall.IP_TRANSPARENT, 1) })
		}}
		l.check(in(c.ns, func() error {
			conn, err := d.Dial("udp", to.String())
			if err != nil {
				return err
			}
			_, err = conn.Write([]byte{1})
			return errors.Join(err, conn.Close())
		}))
	}
}

// restrict gives the services "web" and "vpn" their policies, or removes the filters.
func (l *rangesLab) restrict(policies map[string]policy.Policy) {
	l.owners, l.restricted = make([]*policy.Workload, len(l.tasks)), nil
	for i, name := range map[int]string{0: "web", 1: "web", slices.Index(l.tasks, l.router): "vpn"} {
		l.owners[i] = &policy.Workload{ID: name, Kind: policy.Service, Name: name, Policy: policies[name]}
	}
	for _, n := range l.nodes {
		s := l.stateOf(n)
		for v, subnet := range l.overlayOf(n).Networks[1].Subnets {
			s.Routes = append(s.Routes, policy.Route{VNI: userVNI, Prefix: subnet},
				policy.Route{VNI: userVNI, Prefix: netip.MustParsePrefix(l.routed[v]), Via: l.router.onUser()[v]})
			vpn := s.Workloads[0]
			vpn.Addresses = append(vpn.Addresses, policy.Address{VNI: userVNI, Addr: seconds[v], Task: l.router.ns, Local: n == l.router.node})
		}
		if policies == nil {
			s = policy.State{}
		}
		l.onFilter(n, filterCall{Set: &s})
	}
}

// testPolicy checks that the site counts as the router's service, in the rules of either end.
func (l *rangesLab) testPolicy() {
	for name, peer := range map[string]string{"web": "vpn", "vpn": "web"} {
		side := policy.Side{Closed: true}
		for _, p := range []policy.Protocol{policy.TCP, policy.UDP} {
			side.Rules = append(side.Rules, policy.Rule{Peer: policy.Peer{Kind: policy.Service, Name: peer}, Ports: policy.Ports{Protocol: p, First: taskPort, Last: taskPort}})
		}
		l.restrict(map[string]policy.Policy{name: {From: side, To: side}})
		l.testReach()
		for _, c := range l.tasks[:2] {
			for v := range 2 {
				l.isRefused(c.ns, behind[v])
				l.isRefused(l.site, c.onUser()[v])
			}
		}
		if !slices.ContainsFunc(l.takeEvents(l.router.node), func(e policy.Event) bool { return e.Refused && e.Source.Addr() == behind[0] }) {
			l.t.Error("no refusal of the site is recorded")
		}
	}
}

// testDevice repeats the random tests with the site as a device. Like a gateway, its router is no workload.
func (l *rangesLab) testDevice() {
	if slices.Contains(slices.Concat(l.nodes[0].env, l.nodes[1].env), "DATAPLANE_TEST_DRIVER=bridge") {
		return // devices need eBPF on all nodes
	}
	l.gateway = l.router
	defer func() { l.gateway = nil }()
	var trials []trial
	add := func(ns string, c *task, from, to netip.Addr) {
		for p, ports := range [][]uint16{policy.ICMP: {0}, policy.TCP: policyPorts[:2], policy.UDP: policyPorts[:2]} {
			for _, port := range ports {
				v := c.view(userVNI, policy.Protocol(p), from, netip.AddrPortFrom(to, port), false)
				trials = append(trials, trial{ns, v.Protocol, v.Destination, []view{v}})
			}
		}
	}
	add(l.site, l.router, behind[0], vips[0])
	for _, c := range l.tasks {
		if c != l.router {
			add(l.site, l.router, behind[0], c.user)
			add(c.ns, c, c.user, behind[0])
		}
	}
	for seed := *policySeed; seed < *policySeed+*policySeeds && !l.t.Failed(); seed++ {
		l.t.Log("seed", seed)
		r := rand.New(rand.NewPCG(seed, 0))
		l.randomize(r)
		l.owners[slices.Index(l.tasks, l.router)] = nil
		l.tryRandom(r, [][]trial{trials}, 100)
	}
}

func (l *rangesLab) isRefused(ns string, to netip.Addr) {
	l.t.Helper()
	for _, p := range []policy.Protocol{policy.TCP, policy.UDP} {
		if _, err := attempt(ns, p, netip.AddrPortFrom(to, taskPort+1)); !isRefusal(err) {
			l.t.Fatalf("%s to %s over %s: %v, want a refusal", ns, to, p, err)
		}
	}
}

// testRemoval takes the ranges from one node after the other. Responses to the site must not leave by the nodes' default routes.
func (l *rangesLab) testRemoval() {
	l.restrict(nil)
	l.batch(l.client, "addr add %s dev lo nodad", behind[1])
	listen := func(ns string, a netip.Addr) (conn *net.UDPConn) {
		l.check(in(ns, func() (err error) {
			conn, err = net.ListenUDP("udp", &net.UDPAddr{IP: a.AsSlice(), Port: taskPort + 100})
			return err
		}))
		l.t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	send := func(from, to *net.UDPConn) {
		_, err := from.WriteTo([]byte{1}, to.LocalAddr())
		l.check(err)
	}
	arrivesFirst := func(from, to *net.UDPConn) {
		send(from, to)
		l.check(to.SetReadDeadline(deadline()))
		if _, got, err := to.ReadFrom(make([]byte, 1)); err != nil || got.String() != from.LocalAddr().String() {
			l.t.Fatalf("%s got a datagram from %s (%v), want %s", to.LocalAddr(), got, err, from.LocalAddr())
		}
	}
	c := l.tasks[0]
	site, stranger, server := listen(l.site, behind[1]), listen(l.client, behind[1]), listen(c.ns, c.onUser()[1])
	arrivesFirst(site, server)
	for _, n := range []*node{l.router.node, c.node} {
		l.ask(n, request{Overlay: new(l.overlayOf(n))})
		send(server, site)
		arrivesFirst(listen(n.ns, n.addrs()[1]), stranger)
	}
}
