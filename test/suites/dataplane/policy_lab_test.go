package dataplane

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ipvstest"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// The addresses of a policyLab by IP version, and the ports of its servers.
var (
	gateways    = addrs("10.255.0.1", "fd00::1")
	vips        = addrs(vip, "fd01::200")
	outside     = addrs(clientAddr, clientSix)
	elsewhere   = addrs("192.0.2.200", "2001:db8::200") // also of the client
	policyPorts = []uint16{taskPort, taskPort + 1, taskPort + 2}
)

func addrs(four, six string) []netip.Addr {
	return []netip.Addr{netip.MustParseAddr(four), netip.MustParseAddr(six)}
}

func (c *task) onMesh() []netip.Addr { return []netip.Addr{c.mesh, c.six} }
func (c *task) onUser() []netip.Addr { return []netip.Addr{c.user, c.userSix} }
func (n *node) addrs() []netip.Addr  { return []netip.Addr{n.addr, n.six} }

// policyLab has servers everywhere, and six tasks that alternate between the nodes. The first two are the backends of the virtual IPs. Task
// i of these is also published on port published+i.
type policyLab struct {
	*lab
	// owners are the workloads of the tasks, without addresses. A task without one is unknown.
	owners     []*policy.Workload
	restricted []netip.Prefix
	// names are those for which every workload has got an address.
	names map[netip.Addr][]string
	// gateway is the router of the device "web", or nil if there is no device.
	gateway *task
}

const policyBackends = 2

// policySetup is a combination of drivers, balancers and transports.
type policySetup struct {
	name string
	// env has the environment of each node's daemon.
	env       [2][]string
	transport overlay.Transport
	encrypted bool
}

func newPolicyLab(t *testing.T, setup policySetup) *policyLab {
	l := &policyLab{lab: newMixedLab(t, setup.env)}
	l.dual, l.dualUser, l.resolver, l.transport, l.encryptedUser, l.change = true, true, policyResolver, setup.transport, setup.encrypted, l.balance
	for i := range 6 {
		c := l.task(l.nodes[i%2])
		l.live(c)
		l.out[c] = i >= policyBackends
		l.serveAt(c.ns, slices.Concat(c.onMesh(), c.onUser()), policyPorts...)
	}
	l.settle()
	for _, a := range elsewhere {
		l.sh("ip", "-n", l.client, "addr", "add", a.String(), "dev", "eth0", "nodad", "preferred_lft", "0")
	}
	l.serveAt(l.client, slices.Concat(outside, elsewhere), policyPorts...)
	for _, n := range l.nodes {
		l.serveAt(n.ns, slices.Concat(gateways, n.addrs()), append([]uint16{policyResolver}, policyPorts...)...)
	}
	// Refusals must find their way with and without a default route.
	l.sh("ip", "-n", l.nodes[0].ns, "route", "add", "default", "via", clientAddr)
	l.sh("ip", "-n", l.nodes[1].ns, "route", "add", "default", "via", clientSix)
	return l
}

func (l *policyLab) balance(n *node, s *ipvs.State) {
	s.Services, s.Clients, s.Subnets = nil, nil, append(s.Subnets, userSubnetSix)
	for v, everywhere := range []netip.Addr{{}, netip.IPv6Unspecified()} {
		web := ipvs.Service{Name: "web", Key: ipvs.Key{VNI: userVNI, VIP: vips[v]}}
		for i, c := range l.tasks[:policyBackends] {
			web.Backends = append(web.Backends, ipvs.Backend{Addr: c.onUser()[v]})
			for _, p := range []ipvs.Protocol{ipvs.TCP, ipvs.UDP} {
				s.Services = append(s.Services, ipvs.Service{
					Name: "web", Key: ipvs.Key{VNI: meshVNI, VIP: everywhere, Port: published + uint16(i), Protocol: p},
					Backends: []ipvs.Backend{{Addr: c.onMesh()[v], Port: taskPort}},
				})
			}
		}
		s.Services = append(s.Services, web)
	}
	for _, c := range l.tasks {
		if c.node == n {
			s.Clients = append(s.Clients, ipvs.Client{Addrs: []ipvs.ClientAddr{
				{VNI: meshVNI, Addr: c.mesh}, {VNI: meshVNI, Addr: c.six}, {VNI: userVNI, Addr: c.user}, {VNI: userVNI, Addr: c.userSix},
			}})
		}
	}
}

// serveAt is like serve, with servers that respond from the address that was called. It also lifts the kernel's limit on ICMP errors.
func (l *policyLab) serveAt(ns string, addrs []netip.Addr, ports ...uint16) {
	l.t.Helper()
	for _, a := range addrs {
		for _, port := range ports {
			l.serveOn(ns, netip.AddrPortFrom(a, port).String())
		}
	}
	l.check(in(ns, func() error {
		return errors.Join(os.WriteFile("/proc/sys/net/ipv4/icmp_ratemask", []byte("0"), 0), os.WriteFile("/proc/sys/net/ipv6/icmp/ratemask", []byte("\n"), 0))
	}))
}

func (l *policyLab) stateOf(n *node) policy.State {
	s := policy.State{IngressVNI: meshVNI, Gateways: gateways, Nodes: slices.Concat(l.nodes[0].addrs(), l.nodes[1].addrs()), Restricted: l.restricted}
	byID := map[string]*policy.Workload{}
	for i, owner := range l.owners {
		if owner == nil {
			continue
		}
		if byID[owner.ID] == nil {
			byID[owner.ID] = new(*owner)
		}
		w, c := byID[owner.ID], l.tasks[i]
		for v := range 2 {
			w.Addresses = append(w.Addresses, policy.Address{VNI: userVNI, Addr: c.onUser()[v], Task: c.ns, Local: c.node == n})
			if c.node == n {
				w.Addresses = append(w.Addresses, policy.Address{VNI: meshVNI, Addr: c.onMesh()[v], Task: c.ns, Local: true})
			}
			if i == 0 {
				w.Addresses = append(w.Addresses, policy.Address{VNI: userVNI, Addr: vips[v]})
			}
		}
	}
	if g := l.gateway; g != nil {
		at := policy.Address{VNI: userVNI, Addr: behind[0], Task: "device", Local: g.node == n}
		byID[at.Task] = &policy.Workload{ID: at.Task, Kind: policy.Device, Name: "web", Addresses: []policy.Address{at}}
		s.Routes = []policy.Route{{VNI: userVNI, Prefix: netip.PrefixFrom(at.Addr, 24).Masked(), Via: g.user}}
	}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		s.Workloads = append(s.Workloads, byID[id])
	}
	return s
}

// grantsOf returns the grants that follow from l.names.
func (l *policyLab) grantsOf(s policy.State) (grants []policy.Grant) {
	for _, w := range s.Workloads {
		local := slices.ContainsFunc(w.Addresses, func(a policy.Address) bool { return a.Local })
		for _, r := range w.Policy.To.Rules {
			for _, a := range slices.SortedFunc(maps.Keys(l.names), netip.Addr.Compare) {
				g := policy.Grant{Workload: w.ID, Addr: a, Ports: r.Ports}
				if local && slices.ContainsFunc(l.names[a], r.Peer.MatchesName) && !slices.Contains(grants, g) {
					grants = append(grants, g)
				}
			}
		}
	}
	return grants
}

// enforce gives nodes their state, with half of the grants, and then the other half.
func (l *policyLab) enforce(nodes ...*node) {
	l.t.Helper()
	for _, n := range nodes {
		s := l.stateOf(n)
		grants := l.grantsOf(s)
		l.onFilter(n, filterCall{Set: &s, Grants: grants[:len(grants)/2]})
		l.onFilter(n, filterCall{Grants: grants[len(grants)/2:]})
	}
}

func (l *policyLab) onFilter(n *node, c filterCall) filterResult {
	l.t.Helper()
	return l.ask(n, request{Filter: &c}).Filter
}

// takeEvents asks until no event is left: nftables may list only a part of a set while the kernel resizes it.
func (l *policyLab) takeEvents(n *node) (all []policy.Event) {
	l.t.Helper()
	for {
		some := l.onFilter(n, filterCall{Events: true}).Events
		if len(some) == 0 {
			return all
		}
		all = append(all, some...)
	}
}

// attempt opens a new connection, and returns the client's address as a TCP or UDP server sees it.
func attempt(ns string, protocol policy.Protocol, to netip.AddrPort) (netip.Addr, error) {
	if protocol == policy.ICMP {
		return netip.Addr{}, pingConnected(ns, to.Addr())
	}
	if protocol == policy.TCP && slices.Contains(vips, to.Addr()) && slices.Contains(callPorts, to.Port()) {
		return netip.Addr{}, callHTTP(ns, to)
	}
	s, err := call(ns, protocol.String(), to.String(), 10)
	if err != nil {
		return netip.Addr{}, err
	}
	return s.seen.Addr(), nil
}

// pingConnected is like ping for both IP versions, with a new identifier and a socket that reports ICMP errors.
func pingConnected(ns string, to netip.Addr) error {
	id := ipvstest.FreshPort()
	network, request, reply := "ip4:1", icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: id}}, byte(ipv4.ICMPTypeEchoReply)
	if to.Is6() {
		network, request.Type, reply = "ip6:58", ipv6.ICMPTypeEchoRequest, byte(ipv6.ICMPTypeEchoReply)
	}
	c, err := dialRaw(ns, network, to)
	if err != nil {
		return err
	}
	defer c.Close()
	b, _ := request.Marshal(nil)
	_, err = c.Write(b)
	for b = make([]byte, 1500); err == nil; {
		if _, _, err = c.ReadFrom(b); err == nil && b[0] == reply && int(b[4])<<8|int(b[5]) == id {
			return nil
		}
	}
	return fmt.Errorf("ping: %w", err)
}

func dialRaw(ns, network string, to netip.Addr) (c *net.IPConn, err error) {
	err = in(ns, func() (err error) {
		if c, err = net.DialIP(network, nil, &net.IPAddr{IP: to.AsSlice()}); err != nil {
			return err
		}
		return c.SetDeadline(deadline())
	})
	return c, err
}

// isRefusal reports whether an error comes from a reset, an ICMP error or the sender's own packet filter.
func isRefusal(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EHOSTUNREACH, syscall.EACCES, syscall.EPERM}, errno)
}
