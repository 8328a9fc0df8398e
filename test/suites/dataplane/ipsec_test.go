package dataplane

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/test/support/need"
)

// The host's IPsec policies apply to answers of published ports, as they do to packets of its processes. A policy that blocks packets to a client blocks its
// answers. All others are sent through the kernel's output path.
func TestIPsecPoliciesSeeAnswers(t *testing.T) {
	t.Parallel()
	need.Kernel(t, need.IPsecPolicies)
	for _, c := range []struct{ v6, directReturn bool }{{}, {v6: true}, {directReturn: true}} {
		t.Run(fmt.Sprintf("IPv6 %v, direct server return %v", c.v6, c.directReturn), func(t *testing.T) {
			l, v6 := newLab(t), c.v6
			defer l.blame()
			l.dual = v6
			l.change = func(_ *node, s *ipvs.State) {
				for i := range s.Services {
					s.Services[i].DirectReturn = c.directReturn && s.Services[i].Published()
				}
			}
			near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
			l.settle()
			l.serve(near.ns, taskPort)
			l.serve(far.ns, taskPort)
			n := l.nodes[0]
			own, client, other := n.addr, clientAddr, "198.51.100.9"
			if v6 {
				own, client, other = n.six, clientSix, "2001:db8:9::9"
			}
			to := netip.AddrPortFrom(own, published).String()
			policy := func(what, dst string) {
				l.sh("ip", "-n", n.ns, "xfrm", "policy", what, "src", own.String(), "dst", dst, "dir", "out")
			}
			for _, only := range []*task{near, far} {
				l.out = map[*task]bool{near: true, far: true}
				delete(l.out, only)
				l.settle()
				for _, network := range []string{"tcp", "udp"} {
					open, err := dial(l.client, network, "", to)
					l.check(err)
					defer open.Close()
					l.sh("ip", "-n", n.ns, "xfrm", "policy", "add", "src", own.String(), "dst", client, "dir", "out", "action", "block")
					l.await("the policy blocks answers", func() bool {
						l.check(open.SetDeadline(time.Now().Add(patience / 2)))
						return open.mirrors(network, []byte("x")) != nil
					})
					l.sh("ip", "-n", n.ns, "xfrm", "policy", "add", "src", own.String(), "dst", other, "dir", "out", "action", "block")
					policy("delete", client)
					for _, size := range []int{1, 1400, 50000} {
						if _, err := call(l.client, network, to, size); err != nil {
							t.Errorf("%s for %s, %d bytes, with a policy for another client: %v", network, only.ns, size, err)
						}
					}
					policy("delete", other)
				}
			}
		})
	}
}

// sealed makes a machine exchange packets with another one only over IPsec in tunnel mode.
func (l *lab) sealed(ns, own, other string) {
	l.t.Helper()
	const cipher = "aead rfc4106(gcm(aes)) 0x000102030405060708090a0b0c0d0e0f10111213 128"
	for dir, c := range map[string][2]string{"out": {own, other}, "in": {other, own}} {
		spi := map[bool]string{true: "0x100", false: "0x200"}[c[0] < c[1]]
		way := []string{"src", c[0], "dst", c[1], "proto", "esp"}
		l.sh("ip", append(append(append([]string{"-n", ns, "xfrm", "state", "add"}, way...), "spi", spi, "mode", "tunnel"), strings.Fields(cipher)...)...)
		l.sh("ip", append(append([]string{"-n", ns, "xfrm", "policy", "add", "src", c[0], "dst", c[1], "dir", dir, "tmpl"}, way...), "mode", "tunnel")...)
	}
}

// A client behind an IPsec tunnel reaches published ports. It accepts no answers outside of the tunnel.
func TestPublishedPortThroughIPsec(t *testing.T) {
	t.Parallel()
	try := "ip xfrm state add src 192.0.2.1 dst 192.0.2.2 proto esp spi 1 mode tunnel aead 'rfc4106(gcm(aes))' 0x000102030405060708090a0b0c0d0e0f10111213 128"
	if out, err := exec.Command("unshare", "--net", "sh", "-c", try).CombinedOutput(); err != nil {
		t.Skipf("no ESP (%s); make test-long STEP=kernels runs this test on kernels with ESP", out)
	}
	l := newLab(t)
	defer l.blame()
	near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
	l.settle()
	l.serve(near.ns, taskPort)
	l.serve(far.ns, taskPort)
	n := l.nodes[0]
	l.sealed(n.ns, n.addr.String(), clientAddr)
	l.sealed(l.client, clientAddr, n.addr.String())
	for _, only := range []*task{near, far} {
		l.out = map[*task]bool{near: true, far: true}
		delete(l.out, only)
		l.settle()
		for _, network := range []string{"tcp4", "udp4"} {
			l.await("answers by "+network, func() bool {
				_, err := call(l.client, network, n.published(), 1)
				return err == nil
			})
			s, err := call(l.client, network, n.published(), 50000)
			if err != nil || s.server != only.ns || s.seen.Addr().String() != clientAddr {
				t.Errorf("%s: %+v, %v", network, s, err)
			}
		}
	}
}
