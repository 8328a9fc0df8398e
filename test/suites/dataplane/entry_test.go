package dataplane

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs/lvs"
	"github.com/meshd/meshd/overlay"
)

// intruder is the address of another node. Its last bytes are the same as those of the first node's address.
const intruder = "198.0.2.1"

// Without eBPF, answers also return to the node where the connection entered. Another node must not receive them by choosing a similar address or by forging
// packets.
func TestAnswersReturnToTheEntryNode(t *testing.T) {
	t.Parallel()
	l := newLab(t, "DATAPLANE_TEST_DRIVER=bridge")
	entry, home := l.nodes[0], l.nodes[1]
	l.sh("ip", "-n", l.client, "addr", "add", intruder+"/32", "dev", "eth0")
	l.sh("ip", "-n", home.ns, "route", "add", intruder+"/32", "dev", "eth0")
	far := l.task(home)
	l.settle()
	o := l.overlayOf(home)
	o.Peers = append(o.Peers, overlay.Peer{ID: "intruder", Addr: netip.MustParseAddr(intruder), Protection: overlay.ProtectionTrusted})
	l.ask(home, request{Overlay: &o})
	l.serve(far.ns, taskPort)
	var tunnel *net.UDPConn
	l.check(in(l.client, func() (err error) {
		tunnel, err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(intruder), Port: 4789})
		return err
	}))
	defer tunnel.Close()
	for _, network := range []string{"tcp4", "udp4"} {
		s, err := dial(l.client, network, "", entry.published())
		if err != nil {
			t.Fatalf("%s: %v", network, err)
		}
		defer s.Close()
		for i := range 5 {
			if network == "tcp4" { // a UDP client may change to another entry node
				_, err := tunnel.WriteToUDP(forged(s.seen, netip.AddrPortFrom(far.mesh, taskPort), entry.addr), &net.UDPAddr{IP: home.addr.AsSlice(), Port: 4789})
				l.check(err)
			}
			if err := s.echo(network, 1000); err != nil {
				t.Errorf("%s, exchange %d: %v", network, i, err)
			}
		}
	}
	l.check(tunnel.SetReadDeadline(time.Now().Add(100 * time.Millisecond)))
	if n, _, err := tunnel.ReadFromUDP(make([]byte, 2000)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the intruder received %d bytes, %v", n, err)
	}
	l.blame()
}

// A node reaches only the published ports of containers on other nodes, although the mesh network connects all of them.
func TestOtherNodesReachOnlyPublishedPorts(t *testing.T) {
	t.Parallel()
	ways := map[string][]string{"tcx": {"DATAPLANE_TEST_MODE=socket"}, "clsact": {"DATAPLANE_TEST_NOTCX=1"}, "without programs": {"DATAPLANE_TEST_DRIVER=bridge"}}
	if lvs.Supported() == nil {
		ways["IPVS, without programs"] = []string{"DATAPLANE_TEST_DRIVER=bridge", "DATAPLANE_TEST_IPVS=1"}
	}
	for name, env := range ways {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, env...)
			far := l.task(l.nodes[1])
			l.settle()
			const closedPort = taskPort + 1
			received := map[uint16]net.PacketConn{}
			for _, port := range []uint16{taskPort, closedPort} {
				l.check(in(far.ns, func() (err error) {
					received[port], err = net.ListenPacket("udp4", fmt.Sprintf(":%d", port))
					return err
				}))
				defer received[port].Close()
			}
			var tunnel net.Conn
			l.check(in(l.nodes[0].ns, func() (err error) { tunnel, err = net.Dial("udp4", l.nodes[1].addr.String()+":4789"); return err }))
			defer tunnel.Close()
			buf := make([]byte, 100)
			l.await("a datagram to the published port arrives", func() bool {
				for _, port := range []uint16{closedPort, taskPort} {
					_, err := tunnel.Write(datagram(netip.MustParseAddrPort(clientAddr+":9"), netip.AddrPortFrom(far.mesh, port), l.nodes[0].addr))
					l.check(err)
				}
				l.check(received[taskPort].SetReadDeadline(time.Now().Add(100 * time.Millisecond)))
				_, _, err := received[taskPort].ReadFrom(buf)
				return err == nil
			})
			l.check(received[closedPort].SetReadDeadline(time.Now().Add(10 * time.Millisecond))) // it was sent first
			if _, from, err := received[closedPort].ReadFrom(buf); err == nil {
				t.Errorf("a datagram of %s to a port that is not published arrived", from)
			}
			l.blame()
		})
	}
}

// forged returns a tunnelled SYN from a client to a task, in a frame like those of the entry node.
func forged(client, task netip.AddrPort, entry netip.Addr) []byte {
	return tunnelled(client, task, entry, unix.IPPROTO_TCP, []byte{0, 0, 0, 1, 0, 0, 0, 0, 5 << 4, 2 /* SYN */, 0xff, 0xff, 0, 0, 0, 0}, 16)
}

// datagram is like forged for an empty datagram.
func datagram(client, task netip.AddrPort, entry netip.Addr) []byte {
	return tunnelled(client, task, entry, unix.IPPROTO_UDP, []byte{0, 8, 0, 0}, 6)
}

// tunnelled returns a tunnelled packet. rest is its transport header without the ports, and sum the offset of the checksum in the header.
func tunnelled(client, task netip.AddrPort, entry netip.Addr, protocol byte, rest []byte, sum int) []byte {
	port := binary.BigEndian.AppendUint16
	header := append(port(port(nil, client.Port()), task.Port()), rest...)
	src, dst, node := client.Addr().As4(), task.Addr().As4(), entry.As4()
	addrs := append(src[:], dst[:]...)
	binary.BigEndian.PutUint16(header[sum:], checksum(append(append(addrs[:8:8], 0, protocol, 0, byte(len(header))), header...)))
	ip := append([]byte{0x45, 0, 0, byte(20 + len(header)), 0, 0, 0, 0, 64, protocol, 0, 0}, addrs...)
	binary.BigEndian.PutUint16(ip[10:], checksum(ip))
	frame := []byte{0x08, 0, 0, 0, 0, meshVNI >> 8, meshVNI & 0xff, 0, 2, 0, 0, 0, 0, 1, 2, 0x6e}
	return append(append(append(append(frame, node[:]...), 0x08, 0), ip...), header...)
}

// checksum returns the Internet checksum (RFC 1071).
func checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
