package dataplane

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// mtu sets the MTU of a machine's own interface. The other end of the link keeps a large MTU, so packets that are too long for the machine are lost without a
// message, as on a network card.
func (l *lab) mtu(ns string, mtu int) {
	l.t.Helper()
	l.sh("ip", "-n", ns, "link", "set", "eth0", "mtu", strconv.Itoa(mtu))
}

const transfer = 2 << 20

// Large transfers through published ports and virtual IPs succeed between machines with different MTUs without any configuration, although no router reports packets
// that are too long.
func TestMachinesOfDifferentMTU(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ client, entry, task int }{{9000, 1500, 9000}, {9000, 1280, 9000}} {
		t.Run(fmt.Sprintf("client %d, entry %d, task's node %d", c.client, c.entry, c.task), func(t *testing.T) {
			l := newLab(t)
			defer l.blame()
			for _, port := range l.ports() {
				l.sh("ip", "-n", l.hub, "link", "set", port, "mtu", "9000")
			}
			l.sh("ip", "-n", l.hub, "link", "set", "br0", "mtu", "9000")
			l.mtu(l.client, c.client)
			l.mtu(l.nodes[0].ns, c.entry)
			l.mtu(l.nodes[1].ns, c.task)
			caller, server := l.task(l.nodes[0]), l.task(l.nodes[1])
			l.out[caller] = true
			l.settle()
			// The node finds interfaces by the processes in a container, and these containers have none.
			for _, dev := range []string{"eth0", "eth1"} {
				l.sh("ip", "-n", caller.ns, "link", "set", dev, "mtu", strconv.Itoa(c.entry-50))
				l.sh("ip", "-n", server.ns, "link", "set", dev, "mtu", strconv.Itoa(c.task-50))
			}
			l.offloadsOff()
			l.serve(server.ns, taskPort)
			if _, err := call(l.client, "tcp4", l.nodes[0].published(), transfer); err != nil {
				t.Errorf("through the published port: %v", err)
			}
			if _, err := call(caller.ns, "tcp4", net.JoinHostPort(vip, strconv.Itoa(taskPort)), transfer); err != nil {
				t.Errorf("through the virtual IP: %v", err)
			}
		})
	}
}

// If a task answers with datagrams that are too long for the client's link, its kernel learns the MTU and fragments them. TCP connections continue with shorter segments
// than negotiated.
func TestLongAnswersFitTheClientsLink(t *testing.T) {
	t.Parallel()
	for _, v6 := range []bool{false, true} {
		t.Run(fmt.Sprintf("IPv6 %v", v6), func(t *testing.T) {
			l := newLab(t)
			defer l.blame()
			l.dual = v6
			near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
			l.settle()
			l.serve(near.ns, taskPort)
			l.serve(far.ns, taskPort)
			to := l.nodes[0].published()
			if v6 {
				to = netip.AddrPortFrom(l.nodes[0].six, published).String()
			}
			for _, only := range []*task{near, far} {
				l.out = map[*task]bool{near: true, far: true}
				delete(l.out, only)
				l.settle()
				connected, err := dial(l.client, "tcp", "", to)
				l.check(err)
				defer connected.Close()
				// Reduce the MTU of the route to the client only.
				family, client := "-4", clientAddr
				if v6 {
					family, client = "-6", clientSix
				}
				l.sh("ip", family, "-n", l.nodes[0].ns, "route", "replace", client, "dev", "eth0", "mtu", "lock", "1300")
				s, err := dial(l.client, "udp", "", to)
				l.check(err)
				defer s.Close()
				arrives := func() bool {
					l.check(s.SetDeadline(time.Now().Add(patience / 4)))
					return s.mirrors("udp", bytes.Repeat([]byte("x"), 1350)) == nil
				}
				eventually.True(l.t, "answers of 1350 bytes arrive", arrives)
				if err := connected.echo("tcp", transfer); err != nil {
					t.Errorf("TCP from %s: %v", only.ns, err)
				}
				l.sh("ip", family, "-n", l.nodes[0].ns, "route", "del", client)
			}
			if l.ask(l.nodes[0], request{Stats: true}).Drops["balancer: too-big"] == 0 {
				t.Error("the task was not told the MTU")
			}
		})
	}
}

// An ICMP error that replaces a merged packet (GRO) must not keep that packet's request for a checksum. The card would write into it.
func TestErrorsAboutMergedPackets(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	defer l.blame()
	l.dual = true
	l.cables()
	entry, far := l.nodes[0], l.task(l.nodes[1])
	l.settle()
	l.serve(far.ns, taskPort)
	for v, counter := range []string{"IcmpInDestUnreachs", "Icmp6InPktTooBigs"} {
		s, err := dial(l.client, "tcp", "", netip.AddrPortFrom(entry.addrs()[v], published).String())
		l.check(err)
		defer s.Close()
		l.check(s.echo("tcp", transfer)) // from now on, the task sends many segments at once
		l.sh("ip", "-n", entry.ns, "route", "replace", outside[v].String(), "dev", "eth0", "mtu", "lock", "1300")
		l.check(s.echo("tcp", transfer))
		if counters := l.sh("ip", "netns", "exec", far.ns, "nstat", "--ignore", "--noupdate"); !strings.Contains(counters, counter) {
			t.Errorf("the task has no %s:\n%s", counter, counters)
		}
	}
}
