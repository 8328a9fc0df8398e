package dataplane

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strconv"
	"testing"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/test/support/vlan"
)

// onVLAN gives the first node and the client an address on a VLAN of their link, and returns the node's. If bridged is true, the node's address is on a bridge over
// the VLAN.
func (l *lab) onVLAN(id byte, bridged bool) netip.Addr {
	l.t.Helper()
	node, client := netip.AddrFrom4([4]byte{203, 0, id, 1}), netip.AddrFrom4([4]byte{203, 0, id, 100})
	dev := fmt.Sprintf("eth0.%d", id)
	for ns, addr := range map[string]netip.Addr{l.nodes[0].ns: node, l.client: client} {
		l.sh("ip", "-n", ns, "link", "add", "link", "eth0", "name", dev, "type", "vlan", "id", strconv.Itoa(int(id)))
		l.sh("ip", "-n", ns, "link", "set", dev, "up")
		on := dev
		if bridged && addr == node {
			on = fmt.Sprintf("br%d", id)
			l.sh("ip", "-n", ns, "link", "add", on, "type", "bridge")
			l.sh("ip", "-n", ns, "link", "set", dev, "master", on)
			l.sh("ip", "-n", ns, "link", "set", on, "up")
		}
		l.sh("ip", "-n", ns, "addr", "add", addr.String()+"/24", "dev", on)
	}
	return node
}

// Published ports answer on a node's VLAN addresses, whether network cards or kernels tag the frames.
func TestPublishedPortOnVLANs(t *testing.T) {
	t.Parallel()
	try := "ip link add eth0 type dummy && ip link add link eth0 name eth0.9 type vlan id 9"
	if out, err := exec.Command("unshare", "--net", "sh", "-c", try).CombinedOutput(); err != nil {
		t.Skipf("no VLANs (%s); make test-long STEP=kernels runs this test on kernels with VLANs", out)
	}
	each(t, func(t *testing.T, l *lab) {
		near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
		l.serve(near.ns, taskPort)
		l.serve(far.ns, taskPort)
		addrs := []netip.Addr{l.onVLAN(50, false), l.onVLAN(60, true)}
		l.change = func(n *node, s *ipvs.State) {
			if n == l.nodes[0] {
				s.NodeAddrs = append(s.NodeAddrs, addrs...)
			}
		}
		for _, only := range []*task{near, far} {
			l.out = map[*task]bool{near: true, far: true}
			delete(l.out, only)
			l.settle()
			byCard := only == near
			for _, ns := range []string{l.client, l.nodes[0].ns} {
				l.check(vlanTagsBy(ns, "eth0", byCard))
			}
			for _, a := range addrs {
				to := net.JoinHostPort(a.String(), strconv.Itoa(published))
				l.await("published ports are open on the device of "+to, func() bool {
					_, err := call(l.client, "udp4", to, 1)
					return err == nil
				})
				for _, network := range []string{"tcp4", "udp4"} {
					s, err := call(l.client, network, to, 50000)
					if err != nil || s.server != only.ns || s.seen.Addr() != netip.AddrFrom4([4]byte{203, 0, a.As4()[2], 100}) {
						t.Errorf("%s %s, tags by the card %v: %+v, %v", network, to, byCard, s, err)
					}
				}
			}
		}
	})
}

// Some switches and cards tag frames with the VLAN ID 0, to give them a priority. Such frames belong to no VLAN.
func TestPriorityTags(t *testing.T) {
	t.Parallel()
	const priority = 1 << 13
	for _, p := range []path{direct, tunnel, wireGuard} {
		t.Run(string(p), func(t *testing.T) {
			l := newMixedLab(t, p.env())
			defer l.blame()
			for _, port := range l.ports() {
				l.check(vlan.Tag(l.hub, port, priority))
			}
			l.payloads(p)
		})
	}
}
