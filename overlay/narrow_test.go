package overlay

import (
	"encoding/binary"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// All containers of a node have the MTU of its narrowest path to another node. Routers report it by ICMP, and
// containers must not be able to.
func TestForgedPathMTU(t *testing.T) {
	onEachDriver(t, func(t *testing.T, d Driver, env ...string) {
		l := newLab(t, 2, append(env, "OVERLAY_TEST_NODIRECT=1")...)
		a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2").join(meshNetwork(), "10.255.0.2")
		evil := l.nodes[1].container().process().join(meshNetwork(), "10.255.0.3")
		l.settle(a, evil)
		eventually.True(l.t, "the usual MTU", func() bool { return a.hasMTU(1450) })
		near, far := l.nodes[0].addr, l.nodes[1].addr
		// Both nodes track this connection, as they track those of gossip.
		tracked, err := dial(l.nodes[0].ns, "udp", far.String()+":9", patience)
		l.check(err)
		defer tracked.Close()
		_, err = tracked.Write([]byte("hello"))
		l.check(err)
		tell := func(ns string, from, to uint16) string {
			quote := datagram(near.String(), far.String())
			binary.BigEndian.PutUint16(quote[20:], from)
			binary.BigEndian.PutUint16(quote[22:], to)
			message := append([]byte{3, 4, 0, 0, 0, 0, 2, 88}, quote[:28]...) // 600 bytes
			message = append(message, tunnelled(4097, "10.0.1.2", "10.0.1.3")[:8]...)
			binary.BigEndian.PutUint16(message[2:], internetSum(message))
			l.within(ns, func() error {
				c, err := net.ListenPacket("ip4:icmp", "")
				if err != nil {
					return err
				}
				defer c.Close()
				_, err = c.WriteTo(message, &net.IPAddr{IP: near.AsSlice()})
				return err
			})
			time.Sleep(absence)
			return l.ip(l.nodes[0].ns, "route", "get", far.String())
		}
		for who, ns := range map[string]string{"a container of another node": evil.ns, "a container of this node": a.ns} {
			if route := tell(ns, 40000, defaultVXLANPort); strings.Contains(route, "mtu") {
				t.Errorf("%s was accepted: %s", who, route)
			}
			if route := tell(ns, uint16(tracked.LocalAddr().(*net.UDPAddr).Port), 9); strings.Contains(route, "mtu") {
				t.Errorf("%s was accepted about a tracked connection: %s", who, route)
			}
		}
		l.sh("ip", "netns", "exec", l.nodes[0].ns, "nft", "list", "ruleset") // nft aborts on some rules, and must not on ours
		// An MTU that a router reports is accepted, but the overlay never assumes a path MTU below 1280 bytes.
		// Which value the route gets is up to the kernel: some lock it at a minimum of their own.
		if route := tell(l.world, 40000, defaultVXLANPort); !strings.Contains(route, "mtu") {
			t.Fatalf("the error of a router was not accepted: %s", route)
		}
		if d == DriverBridge {
			return // the rest takes half a minute, and is the same for both drivers
		}
		l.settle(a, evil)
		eventually.True(l.t, "the minimum MTU", func() bool { return a.hasMTU(1280 - 50) })
	})
}
