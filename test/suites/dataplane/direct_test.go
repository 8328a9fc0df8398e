package dataplane

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay"
)

// inTunnels returns how many packets the nodes have sent through their tunnels.
func (l *lab) inTunnels() (packets int) {
	l.t.Helper()
	for _, n := range l.nodes {
		var sent int
		out := l.sh("ip", "netns", "exec", n.ns, "cat", "/sys/class/net/mesh-vx0/statistics/tx_packets")
		_, err := fmt.Sscan(out, &sent)
		l.check(err)
		packets += sent
	}
	return packets
}

// Nodes on one link send each other the packets of published ports without the tunnel, for any client.
func TestPublishedPortWithoutTunnel(t *testing.T) {
	t.Parallel()
	for name, env := range map[string]string{"tcx": "", "clsact": "DATAPLANE_TEST_NOTCX=1"} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, "DATAPLANE_TEST_DIRECT=1", env)
			l.transport = overlay.TransportDirect
			near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
			l.out[near] = true
			l.settle()
			l.serve(far.ns, taskPort)
			entry := l.nodes[0].published()
			calls := func(sizes ...int) {
				t.Helper()
				for _, network := range []string{"tcp4", "udp4"} {
					for ns, from := range map[string]netip.Addr{l.client: netip.MustParseAddr(clientAddr), near.ns: near.mesh, l.nodes[0].ns: l.nodes[0].addr} {
						for _, size := range sizes {
							s, err := call(ns, network, entry, size)
							if err != nil || s.seen.Addr() != from {
								t.Errorf("%s from %s, %d bytes: %+v, %v", network, ns, size, s, err)
							}
						}
					}
				}
			}
			l.await("no packet takes the tunnel", func() bool {
				before := l.inTunnels()
				calls(1, 1400)
				return l.inTunnels() == before
			})
			calls(60000) // the link does not carry whole datagrams of the node itself
			// Connections survive the change to the tunnel and back.
			stream := l.stream(l.client, "tcp4", entry)
			for _, transport := range []overlay.Transport{overlay.TransportVXLAN, overlay.TransportDirect} {
				l.transport = transport
				l.settle()
				l.await("the stream goes on by "+string(transport), func() bool {
					before, rounds := l.inTunnels(), stream.rounds.Load()
					for deadline := time.Now().Add(patience); stream.rounds.Load() < rounds+10 && time.Now().Before(deadline); {
						time.Sleep(time.Millisecond) //nolint:forbidigo // the polling interval
					}
					return stream.rounds.Load() >= rounds+10 && (l.inTunnels() == before) == (transport == overlay.TransportDirect)
				})
			}
			stream.end()
			if stream.err != nil {
				t.Error(stream.err)
			}
			l.blame()
		})
	}
}

// Frames from a peer reach only published ports. Frames from other machines reach nothing.
func TestForgedFramesToPublishedPorts(t *testing.T) {
	t.Parallel()
	l := newLab(t, "DATAPLANE_TEST_DIRECT=1")
	l.transport = overlay.TransportDirect
	c := l.task(l.nodes[0])
	l.settle()
	received := map[uint16]net.PacketConn{}
	for _, port := range []uint16{taskPort, closedPort} {
		l.check(in(c.ns, func() (err error) {
			received[port], err = net.ListenPacket("udp4", fmt.Sprintf(":%d", port))
			return err
		}))
		defer received[port].Close()
	}
	us, peer, stranger := l.mac(l.nodes[0].ns), l.mac(l.nodes[1].ns), l.mac(l.client)
	send := func(source net.HardwareAddr, from, to uint16) {
		client := netip.AddrPortFrom(netip.MustParseAddr(clientAddr), from)
		packet := datagram(client, netip.AddrPortFrom(c.mesh, to), l.nodes[1].addr)[8+14:] // without VXLAN and Ethernet
		l.inject(l.client, slices.Concat(us, source, []byte{8, 0}, packet))
	}
	const good = 3 // the client's port of the packets that may arrive
	buf := make([]byte, 100)
	l.await("a frame of a peer to the published port arrives", func() bool {
		send(stranger, 1, taskPort)
		send(peer, 2, closedPort)
		send(peer, good, taskPort)
		l.check(received[taskPort].SetReadDeadline(time.Now().Add(100 * time.Millisecond)))
		_, from, err := received[taskPort].ReadFrom(buf)
		if err == nil && from.(*net.UDPAddr).Port != good {
			t.Fatalf("a frame of another machine arrived, from %v", from)
		}
		return err == nil
	})
	l.check(received[closedPort].SetReadDeadline(time.Now().Add(10 * time.Millisecond))) // it was sent first
	if _, from, err := received[closedPort].ReadFrom(buf); err == nil {
		t.Errorf("a datagram of %s to a port that is not published arrived", from)
	}
}

func (l *lab) mac(ns string) (mac net.HardwareAddr) {
	l.t.Helper()
	l.check(in(ns, func() error {
		dev, err := net.InterfaceByName("eth0")
		if err == nil {
			mac = dev.HardwareAddr
		}
		return err
	}))
	return mac
}

// inject sends a frame on the link of a namespace.
func (l *lab) inject(ns string, frame []byte) {
	l.t.Helper()
	l.check(in(ns, func() error {
		dev, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: dev.Index})
	}))
}
