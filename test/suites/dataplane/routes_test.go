package dataplane

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
)

// received returns the number of packets that a device has received.
func (l *lab) received(ns, dev string) int {
	l.t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(l.sh("ip", "netns", "exec", ns, "cat", "/sys/class/net/"+dev+"/statistics/rx_packets")))
	l.check(err)
	return n
}

// awaitUplink waits until a node's own network stack answers the client. The kernel enables a bridge's port and an IPv6 address
// some time after ip(8) has returned.
func (l *lab) awaitUplink(node netip.Addr) {
	l.t.Helper()
	l.await("the node refuses a connection to a closed port", func() bool {
		_, err := call(l.client, "tcp", netip.AddrPortFrom(node, published+1).String(), 1)
		return errors.Is(err, syscall.ECONNREFUSED)
	})
}

// Answers follow the node's current routes and rules, not the path of the connection's first packet. The test changes them during open connections: with a rule for
// the node's address, with another route, and with another uplink after a failure.
func TestAnswersFollowTheRoutes(t *testing.T) {
	t.Parallel()
	for _, v6 := range []bool{false, true} {
		t.Run(fmt.Sprintf("IPv6 %v", v6), func(t *testing.T) { testAnswersFollowTheRoutes(t, v6) })
	}
}

func testAnswersFollowTheRoutes(t *testing.T, v6 bool) {
	l := newLab(t)
	l.dual = v6
	near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
	l.serve(near.ns, taskPort)
	l.serve(far.ns, taskPort)
	l.secondLink()
	n := l.nodes[0]
	// The client has a separate address behind both links.
	client, first, second, by, own := "198.51.100.7", clientAddr, secondClient, secondNode, n.addr
	if v6 {
		client, first, second, by, own = "2001:db8:9::7", clientSix, "2001:db8:5::100", "2001:db8:5::1", n.six
		l.sh("ip", "-n", n.ns, "addr", "add", by+"/64", "dev", "eth1", "nodad")
		l.sh("ip", "-n", l.client, "addr", "add", second+"/64", "dev", "eth1", "nodad")
	}
	family := map[bool]string{false: "-4", true: "-6"}[v6]
	l.sh("ip", "-n", l.client, "addr", "add", client, "dev", "lo")
	route := func(ns string, args ...string) {
		l.sh("ip", append([]string{family, "-n", ns, "route", "replace"}, args...)...)
	}
	route(n.ns, client, "via", first)
	l.change = func(on *node, s *ipvs.State) {
		if on == n {
			s.NodeAddrs = append(s.NodeAddrs, netip.MustParseAddr(by))
		}
	}
	to := netip.AddrPortFrom(own, published).String()
	from := net.JoinHostPort(client, "0")
	for _, only := range []*task{near, far} {
		l.out = map[*task]bool{near: true, far: true}
		delete(l.out, only)
		l.settle()
		for _, network := range []string{"tcp", "udp"} {
			s, err := dial(l.client, network, from, to)
			l.check(err)
			defer s.Close()
			answersBy := func(what, dev string) {
				t.Helper()
				before := l.received(l.client, dev)
				for range 10 {
					if err := s.echo(network, 100); err != nil {
						t.Fatalf("%s for %s, %s: %v", network, only.ns, what, err)
					}
				}
				if got := l.received(l.client, dev) - before; got < 10 {
					t.Errorf("%s for %s, %s: only %d packets came by %s", network, only.ns, what, got, dev)
				}
			}
			answersBy("by the same link", "eth0")
			route(n.ns, client, "via", second, "table", "77")
			l.sh("ip", family, "-n", n.ns, "rule", "add", "from", own.String(), "lookup", "77")
			answersBy("by a rule for the node's address", "eth1")
			l.sh("ip", family, "-n", n.ns, "rule", "del", "from", own.String(), "lookup", "77")
			answersBy("without the rule", "eth0")
			route(n.ns, client, "via", second)
			answersBy("by a new route", "eth1")
			if network == "udp" { // a lost datagram does not end the flow
				route(n.ns, "unreachable", client)
				l.check(s.SetDeadline(time.Now().Add(patience / 8)))
				if s.mirrors(network, []byte("x")) == nil {
					t.Errorf("for %s: answers are sent despite an unreachable route", only.ns)
				}
				l.sh("ip", family, "-n", n.ns, "route", "del", "unreachable", client)
				route(n.ns, client, "via", second)
			}
			if only == near { // the task on the other node is also behind the first link
				route(l.client, own.String(), "via", by)
				l.sh("ip", "-n", n.ns, "link", "set", "eth0", "down")
				answersBy("when the first uplink has failed", "eth1")
				l.sh("ip", "-n", n.ns, "link", "set", "eth0", "up")
				if v6 { // the kernel has removed the address with the link
					l.sh("ip", "-n", n.ns, "addr", "replace", own.String()+"/64", "dev", "eth0", "nodad")
				}
				l.sh("ip", family, "-n", l.client, "route", "del", own.String())
				l.awaitUplink(own)
			}
			route(n.ns, client, "via", first)
		}
	}
	l.blame()
}

// The programs cannot look up routes for a device that does not forward. Answers then leave by the device on which their client called.
func TestAnswersWithoutForwarding(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	defer l.blame()
	near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
	l.serve(near.ns, taskPort)
	l.serve(far.ns, taskPort)
	for _, only := range []*task{near, far} {
		l.only(only)
		l.sh("ip", "netns", "exec", l.nodes[0].ns, "sysctl", "-qw", "net.ipv4.conf.eth0.forwarding=0")
		l.serves(only, l.client, outside[0], l.nodes[0].addr)
	}
}
