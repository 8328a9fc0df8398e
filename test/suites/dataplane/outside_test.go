package dataplane

import (
	"net"
	"net/netip"
	"testing"
	"time"
)

// Only containers on a network may reach it. Packets from a machine on the nodes' link, or from a container on a bridge of the engine, must not reach tasks by
// virtual IP or by their own addresses, though the node would route them.
func TestNetworksAreIsolated(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"ebpf", "bridge"} {
		t.Run(driver, func(t *testing.T) {
			l := newLab(t, "DATAPLANE_TEST_DRIVER="+driver)
			near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
			l.settle()
			plain := l.plain(l.nodes[0])
			l.sh("ip", "-n", l.client, "route", "add", "10.0.0.0/8", "via", l.nodes[0].addr.String())
			heard := make(chan string, 100)
			for _, c := range l.tasks {
				var socket net.PacketConn
				l.check(in(c.ns, func() (err error) { socket, err = net.ListenPacket("udp4", ":7"); return err }))
				t.Cleanup(func() { socket.Close() })
				go func() {
					buf := make([]byte, 100)
					for {
						n, from, err := socket.ReadFrom(buf)
						if err != nil {
							return
						}
						heard <- string(buf[:n]) + ", from " + from.String()
					}
				}()
			}
			send := func(ns, what, to string) {
				l.check(in(ns, func() error {
					c, err := net.Dial("udp4", netip.AddrPortFrom(netip.MustParseAddr(to), 7).String())
					if err == nil {
						_, _ = c.Write([]byte(what)) // an error is acceptable, too
						err = c.Close()
					}
					return err
				}))
			}
			l.await("a task on the network reaches the service", func() bool { send(near.ns, "", vip); return len(heard) > 0 })
			for who, ns := range map[string]string{"a machine outside": l.client, "a container on the engine's bridge": plain} {
				for range 5 {
					for _, to := range []string{vip, near.user.String(), far.user.String(), near.mesh.String(), far.mesh.String()} {
						send(ns, who+" reaches "+to, to)
					}
				}
			}
			time.Sleep(500 * time.Millisecond)
			for len(heard) > 0 {
				if s := <-heard; s[0] != ',' {
					t.Error(s)
				}
			}
		})
	}
}
