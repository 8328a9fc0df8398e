package dataplane

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/packets"
)

// The check that every connection of this suite passes reports a dropped SYN, but not one that met an old connection of the server.
func TestLostSYN(t *testing.T) {
	t.Parallel()
	need.Network(t)
	need.Kernel(t, need.NftNumgen)
	l := &lab{t: t, owner: t}
	ns := l.namespace("loopback")
	l.serve(ns, taskPort)
	open := func(port uint16) (c net.Conn, lost bool) {
		d := packets.Dialer{Network: "tcp", To: "127.0.0.1:7000", From: netip.AddrPortFrom(netip.Addr{}, port), Timeout: time.Minute}
		l.check(in(ns, func() (err error) {
			began := time.Now()
			c, err = d.Dial()
			lost = packets.LostSYN(c, began)
			return err
		}))
		t.Cleanup(func() { c.Close() })
		return c, lost
	}

	old, _ := open(10000)
	l.check((&session{Conn: old}).greet("tcp"))
	l.vanish(old)
	if _, lost := open(10000); lost {
		t.Error("a SYN that got a challenge ACK counts as lost")
	}
	counters := l.sh("ip", "netns", "exec", ns, "nstat", "--ignore", "--noupdate")
	if !strings.Contains(counters, "TCPSYNChallenge") {
		t.Errorf("the server sent no challenge ACK:\n%s", counters)
	}

	l.sh("ip", "netns", "exec", ns, "nft",
		"add table t; add chain t c { type filter hook input priority 0; }; add rule t c tcp flags == syn numgen inc mod 100 0 drop")
	if _, lost := open(10001); !lost {
		t.Error("a dropped SYN does not count as lost")
	}
}
