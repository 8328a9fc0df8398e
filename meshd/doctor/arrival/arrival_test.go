package arrival

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/overlay/sockdiag"
)

func TestListeners(t *testing.T) {
	own := netip.MustParseAddr("10.255.0.5")
	for _, c := range []struct{ sockets, with, level, says string }{
		{"0.0.0.0:80", "", "", ""},
		{"[::]:80", "", "", ""},
		{"127.0.0.1:80 10.255.0.5:80", "", "", ""},
		{"0.0.0.0:80/eth0 0.0.0.0:80/mesh0", "", "", ""},
		{"0.0.0.0:80/eth0", "NET_ADMIN", "problem", "80/tcp only on eth0, but its visitors arrive on mesh0"},
		{"10.0.1.5:80", "", "problem", "only on 10.0.1.5"},
		{"[::]:80/v6", "", "problem", "only on IPv6"},
		{"0.0.0.0:80 127.0.0.1:53/udp", "dns", "problem", "53/udp only on 127.0.0.1"},
		{"0.0.0.0:80/udp 127.0.0.11:4000", "", "problem", "it listens on 80/udp"},
		{"0.0.0.0:81", "young", "problem", "it listens on 81/tcp"},
		{"", "", "problem", "does not listen on 80/tcp"},
		{"", "young", "ok", "does not listen on 80/tcp"},
		{"", "NET_ADMIN", "ok", "does not listen on 80/tcp"},
		{"0.0.0.0:80", "dns", "ok", "does not listen on 53/udp"},
		{"0.0.0.0:80", "route", "problem", "does not listen on 81/tcp"},
	} {
		l := netns.Listening{Devices: map[netip.Addr]int{own: 2}, Names: map[int]string{2: "mesh0", 3: "eth0"}, Age: time.Hour}
		ports := []plan.Arrival{{Target: ipvs.Target{Addr: own, Port: 80, Protocol: ipvs.TCP}}}
		switch c.with {
		case "young":
			l.Age = time.Second
		case "NET_ADMIN":
			l.MayForward = true
		case "dns":
			ports = append(ports, plan.Arrival{Target: ipvs.Target{Addr: own, Port: 53, Protocol: ipvs.UDP}})
		case "route":
			ports = append(ports, plan.Arrival{Target: ipvs.Target{Addr: own, Port: 81, Protocol: ipvs.TCP}, Route: true})
		}
		for text := range strings.FieldsSeq(c.sockets) {
			addr, option, _ := strings.Cut(text, "/")
			s := sockdiag.Socket{Protocol: uint8(ipvs.TCP), Local: netip.MustParseAddrPort(addr), Device: map[string]int{"mesh0": 2, "eth0": 3}[option], OnlyIPv6: option == "v6"}
			if option == "udp" {
				s.Protocol = uint8(ipvs.UDP)
			}
			l.Sockets = append(l.Sockets, s)
		}
		var level, says string
		for _, f := range Listeners("web.1", ports, l) {
			level, says = level+string(f.Level), says+f.Says
		}
		if level != c.level || !strings.Contains(says, c.says) {
			t.Errorf("got %s: %s, want %+v", level, says, c)
		}
	}
}

func TestMissingAddresses(t *testing.T) {
	node := []plan.Interface{{Name: "eth0", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}, {Addrs: []netip.Addr{netip.MustParseAddr("198.51.100.1")}}}
	for list, want := range map[string]string{
		"": "[]", "lo,::1": "[]", "::/0,within-default": "[]", "eth0, 192.0.2.0/24,198.51.100.1": "[]",
		"eth0, eht0": "[eht0]", "192.0.2.2,10.0.0.0/8,192.0.2.300": "[192.0.2.2 10.0.0.0/8 192.0.2.300]",
	} {
		for _, key := range []string{"mesh.publish", "mesh.publish.80", "mesh.http.admin.publish"} {
			if got := missing(selected(map[string]string{key: list, "mesh.http.admin.host": "a.test"}), node); fmt.Sprint(got) != want {
				t.Errorf("%s=%s: missing %v, want %s", key, list, got, want)
			}
		}
		if got := Default(list, node); (got == nil) != (want == "[]") {
			t.Errorf("--publish-on %s: %v, want %s", list, got, want)
		}
	}
}
