package overlay

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/probe"
)

// bonded replaces a node's eth0 by a bond over two ports.
func (l *lab) bonded(n *node, mode string) {
	l.t.Helper()
	l.ip(n.ns, "link", "set", "eth0", "down")
	l.ip(n.ns, "addr", "flush", "dev", "eth0")
	l.ip(n.ns, "link", "set", "eth0", "name", "port0")
	l.ip(n.ns, "link", "add", "eth0", "type", "bond", "mode", mode, "miimon", "50")
	l.ip(l.hub, "link", "add", "second", "type", "veth", "peer", "name", "port1", "netns", n.ns)
	l.ip(l.hub, "link", "set", "second", "master", "br0", "up")
	for _, port := range []string{"port0", "port1"} {
		l.ip(n.ns, "link", "set", port, "master", "eth0")
	}
	l.ip(n.ns, "link", "set", "eth0", "up")
	l.ip(n.ns, "addr", "add", n.addr.String()+"/24", "dev", "eth0")
}

// Bonds that use a MAC address per port need the tunnel, since peers identify direct frames by their source
// MAC. Other bonds can be direct.
func TestPeersBehindBonds(t *testing.T) {
	parallel(t)
	if out, err := exec.Command("unshare", "--net", "ip", "link", "add", "bond9", "type", "bond").CombinedOutput(); err != nil {
		t.Skipf("no bonds (%s); make test-long STEP=kernels runs it on kernels that have them", out)
	}
	for mode, direct := range map[string]bool{"balance-alb": false, "balance-tlb": false, "active-backup": true} {
		t.Run(mode, func(t *testing.T) {
			l := directLab(t, false)
			l.bonded(l.nodes[0], mode)
			a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2")
			containers := []*container{a}
			for i := range 4 {
				containers = append(containers, l.nodes[1].container().process().join(userNetwork(1), fmt.Sprintf("10.0.1.%d", 3+i)))
			}
			l.settle(containers...)
			if direct {
				l.becomesDirect(a.ns, "10.0.1.3")
			}
			for began := time.Now(); time.Since(began) < 8*probe.Interval; { // for longer than it takes to become direct
				for i := range 4 {
					to := fmt.Sprintf("10.0.1.%d", 3+i)
					if l.direct(a.ns, to) != direct {
						t.Fatalf("to %s: direct is %v", to, !direct)
					}
				}
			}
		})
	}
}
