package announce

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/vishvananda/netns"

	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/elect"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// rig is a gateway with a bridge, and two nodes on it.
type rig struct {
	*testing.T
	// subnet is the text before the number of a machine, and suffix the arguments of "ip address add" after it.
	subnet, suffix string
	addr           floating.Address
	gateway, a, b  *box
}

// box is a machine.
type box struct {
	r    *rig
	ns   netns.NsHandle
	mac  string
	host *Host
}

func bothVersions(t *testing.T, f func(*rig)) {
	need.Network(t)
	t.Parallel()
	for name, r := range map[string]*rig{"IPv4": {subnet: "192.0.2.", suffix: "/24"}, "IPv6": {subnet: "2001:db8::", suffix: "/64 nodad"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runtime.LockOSThread() // never unlocked: the thread ends with the test
			r.T, r.addr = t, floating.Address{ID: "id", Addr: netip.MustParseAddr(r.subnet + "10"), Candidates: []string{"self"}}
			r.gateway = r.newBox()
			r.ok(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0))
			r.ok(os.WriteFile("/proc/sys/net/ipv6/conf/all/forwarding", []byte("1"), 0))
			r.gateway.ip("link add br0 address 02:00:00:00:00:01 up type bridge mcast_snooping 0\naddress add %s1%s dev br0", r.subnet, r.suffix)
			r.a, r.b = r.newNode(2), r.newNode(3)
			f(r)
		})
	}
}

func (r *rig) ok(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) newBox() *box {
	ns, err := netns.New()
	r.ok(err)
	r.ok(os.WriteFile("/proc/sys/net/ipv6/conf/default/accept_dad", []byte("0"), 0))
	b := &box{r: r, ns: ns, host: NewHost("self")}
	r.Cleanup(func() { b.host.Close(); ns.Close() })
	b.ip("link set lo up")
	return b
}

func (r *rig) newNode(number int) *box {
	b := r.newBox()
	b.mac = fmt.Sprintf("02:00:00:00:00:%02d", number)
	r.gateway.ip("link add port%d up master br0 type veth peer eth0 address %s netns %s", number, b.mac, b.path())
	b.ip("link set eth0 up\naddress add %s%d%s dev eth0\nroute add default via %[1]s1", r.subnet, number, r.suffix)
	b.host.Set([]floating.Address{r.addr}, nil)
	r.ok(b.in().Refresh())
	b.await("the witness responds", elect.Probe{Witness: true}, func(s elect.Sense) bool { return s.Witness && s.Problem == "" })
	return b
}

// in moves the test into the machine.
func (b *box) in() *Host {
	b.r.ok(netns.Set(b.ns))
	return b.host
}

func (b *box) ip(format string, args ...any) string {
	b.r.Helper()
	b.in()
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf(format, args...) + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.r.Fatalf("ip %s: %v: %s", format, err, out)
	}
	return string(out)
}

// await probes until the machine senses something.
func (b *box) await(what string, p elect.Probe, done func(elect.Sense) bool) {
	b.r.Helper()
	b.in().Sense(b.r.addr)
	eventually.True(b.r.T, what, func() bool {
		b.in().Probe(b.r.addr, p)
		return done(b.host.Sense(b.r.addr))
	})
}

// hearsNobody asks for the address during several round trips to the witness.
func (b *box) hearsNobody() {
	b.r.Helper()
	for range 3 {
		b.await("the witness responds", elect.Probe{Ask: true, Everyone: true, Witness: true}, func(s elect.Sense) bool {
			if s.Other != "" {
				b.r.Fatalf("%s answers, want nobody", s.Other)
			}
			return s.Witness
		})
	}
}

func (b *box) hears(other *box) {
	b.r.Helper()
	b.await("the holder answers", elect.Probe{Ask: true}, func(s elect.Sense) bool { return s.Other == other.mac })
}

func (r *rig) gatewayUses(b *box) {
	r.Helper()
	eventually.True(r.T, "the gateway sends to "+b.mac, func() bool { return strings.Contains(r.gateway.ip("neighbour show %s", r.addr.Addr), b.mac) })
}

func (b *box) shown() string { return b.ip("address show to %s", b.r.addr.Addr) }

func (b *box) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), b.ns) }

func (b *box) addOrSkip(device ...string) {
	b.in()
	out, err := exec.Command("ip", append([]string{"link", "add", "name"}, device...)...).CombinedOutput()
	if strings.Contains(string(out), "Unknown device type") {
		b.r.Skipf("the kernel lacks %v", device)
	}
	b.r.ok(err)
}

// moveTo puts the machine's own address on another device.
func (b *box) moveTo(device string, number int) {
	b.ip("link set %s up\naddress add %s%d%s dev %[1]s", device, b.r.subnet, number, b.r.suffix)
	b.r.ok(b.host.Refresh())
	b.await("the device has a carrier", elect.Probe{}, func(s elect.Sense) bool { return s.Problem == "" })
}
