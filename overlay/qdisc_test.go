package overlay

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

func (n *node) tc(args string) string {
	n.lab.t.Helper()
	return n.lab.sh("tc", append([]string{"-n", n.ns}, strings.Fields(args)...)...)
}

// shape replaces the qdisc of eth0 by one for ingress that sends packets through an ifb device, as wondershaper does.
func (n *node) shape(priority string) {
	n.lab.t.Helper()
	n.lab.ip(n.ns, "link", "add", "shaper", "up", "type", "ifb")
	if strings.Contains(n.tc("qdisc show dev eth0"), "clsact") {
		n.tc("qdisc del dev eth0 clsact")
	}
	n.tc("qdisc add dev eth0 handle ffff: ingress")
	n.tc("filter add dev eth0 parent ffff: protocol all prio " + priority + " u32 match u32 0 0 action mirred egress redirect dev shaper")
}

// shaped counts the packets that have passed the ifb device.
func (n *node) shaped() int {
	n.lab.t.Helper()
	var devices []struct {
		Stats64 struct{ Tx struct{ Packets int } }
	}
	n.lab.check(json.Unmarshal([]byte(n.lab.ip(n.ns, "-j", "-s", "link", "show", "shaper")), &devices))
	return devices[0].Stats64.Tx.Packets
}

// An ingress qdisc has only one list of filters, which is for received packets. Direct frames arrive only if our program is on it.
func TestIngressQdiscOfTheHost(t *testing.T) {
	need.Programs(t, "tc")
	need.Kernel(t, need.IngressShaping)
	parallel(t)
	for name, c := range map[string]struct {
		priority string
		later    bool
		repairs  uint64
	}{
		"at the start":                {"49152", false, 0},
		"later, with an early filter": {"10", true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			l := directLab(t, false, "OVERLAY_TEST_NOTCX=1")
			n := l.nodes[0]
			if !c.later {
				n.shape(c.priority)
			}
			a := n.container().process().join(userNetwork(1), "10.0.1.2")
			b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3")
			l.settle(a, b)
			if c.later {
				l.check(n.cmd.Process.Signal(unix.SIGSTOP)) // or it might add its own qdisc between two commands
				n.shape(c.priority)
				l.check(n.cmd.Process.Signal(unix.SIGCONT))
				eventually.True(t, "the repair", func() bool { return strings.Contains(n.tc("filter show dev eth0 ingress"), "mesh-underlay") })
			}
			eventually.True(t, "direct frames", func() bool { return a.hasMTU(1500) && ping(a.ns, "10.0.1.3", 56, absence) == nil })
			for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) { // three resyncs
				if filters := n.tc("filter show dev eth0 ingress"); !strings.Contains(filters, "mesh-underlay") {
					t.Fatalf("the program for received packets is missing:\n%s", filters)
				}
			}
			if repaired := n.ask(request{Op: "repairs"}).Repairs["program"]; repaired > c.repairs {
				t.Errorf("%d programs were attached again, want at most %d", repaired, c.repairs)
			}
			l.becomesDirect(a.ns, "10.0.1.3")
			before := n.shaped()
			l.pings(l.world, n.addr.String())
			if n.shaped() == before {
				t.Error("packets for the node are no longer shaped")
			}
		})
	}
}
