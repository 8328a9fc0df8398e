package dataplane

import (
	"net/netip"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay/policy"
)

// Refusals reach a client outside through every node, with and without direct server return. Quick repetitions take the tunnel's shortcut.
func (l *policyLab) testRefusedVisitors() {
	l.onlyAppToWeb()
	for _, direct := range []bool{true, false} {
		l.change = func(n *node, s *ipvs.State) {
			l.balance(n, s)
			for i := range s.Services {
				s.Services[i].DirectReturn = direct && s.Services[i].Published()
			}
		}
		l.settle()
		for _, n := range l.nodes {
			for _, a := range n.addrs() {
				for i := range uint16(5 * policyBackends) {
					l.expect(false, l.client, policy.TCP, netip.AddrPortFrom(a, published+i/5))
					l.expect(false, l.client, policy.UDP, netip.AddrPortFrom(a, published+i/5))
				}
			}
		}
	}
}

// Without offloads, receivers verify the checksums of refusals.
func (l *policyLab) testRefusalChecksums() {
	l.offloadsOff()
	l.testRefusedVisitors()
	l.expect(false, l.tasks[4].ns, policy.TCP, netip.AddrPortFrom(vips[0], taskPort))
	l.expect(false, l.tasks[4].ns, policy.UDP, netip.AddrPortFrom(vips[1], taskPort))
}

// The eBPF program between the node's stack and a container is attached again if somebody removes its link.
func (l *policyLab) testDetachedStage() {
	l.onlyAppToWeb()
	web := l.tasks[0]
	links := func() []string {
		found, err := filepath.Glob(filepath.Join(web.node.dir, "bpf", "links", "stack-*"))
		l.check(err)
		return found
	}
	before := links() // none without tcx
	for _, link := range before {
		l.check(os.Remove(link))
	}
	l.await("the links are back", func() bool { return len(links()) == len(before) })
	l.expect(false, web.node.ns, policy.TCP, netip.AddrPortFrom(web.mesh, taskPort))
}
