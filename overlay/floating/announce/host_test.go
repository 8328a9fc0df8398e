package announce

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/elect"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
)

func TestHandover(t *testing.T) {
	bothVersions(t, func(r *rig) {
		r.b.hearsNobody()
		r.ok(r.a.in().Answer(r.addr))
		r.b.hears(r.a)
		r.b.await("the holder is challenged", elect.Probe{Ask: true, Challenge: true}, func(elect.Sense) bool { return r.a.in().Sense(r.addr).Challenged })
		r.a.await("the echo returns", elect.Probe{Echo: true}, func(s elect.Sense) bool { return s.EchoFloating && s.EchoOwn })
		r.b.hears(r.a)
		r.gatewayUses(r.a)

		client, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(r.subnet+"1"), 0)))
		r.ok(err)
		defer client.Close()
		r.a.in()
		conn, err := net.DialUDP("udp", &net.UDPAddr{IP: r.addr.Addr.AsSlice()}, client.LocalAddr().(*net.UDPAddr))
		r.ok(err)
		defer conn.Close()

		r.ok(r.b.in().Answer(r.addr))
		r.gatewayUses(r.b)
		r.ok(r.a.in().Withdraw(r.addr, true))
		r.b.hearsNobody()

		// The old holder's connection works, and its question for the client's MAC address does not draw the address back.
		r.a.ip("neighbour flush dev eth0")
		_, err = conn.Write([]byte("x"))
		r.ok(err)
		client.SetDeadline(time.Now().Add(time.Minute))
		_, err = client.Read(make([]byte, 1))
		r.ok(err)
		if s := r.b.in().Sense(r.addr); s.Other != "" {
			r.Errorf("%s has claimed the address", s.Other)
		}
		r.gatewayUses(r.b)

		r.a.in()
		r.ok(nft.PutSilent(nil))
		r.ok(r.a.host.Repair())
		r.b.hearsNobody()

		r.ok(r.a.in().Answer(r.addr))
		r.gatewayUses(r.a)
		r.b.hears(r.a)
	})
}

func TestLoserAnnouncesTheWinner(t *testing.T) {
	bothVersions(t, func(r *rig) {
		r.gateway.ip("neighbour add %s dev br0 lladdr 02:00:00:00:00:99 nud stale", r.addr.Addr)
		r.ok(r.a.in().Answer(r.addr))
		r.ok(r.b.in().Answer(r.addr))
		r.gatewayUses(r.b)
		r.b.hears(r.a)
		r.ok(r.b.in().Withdraw(r.addr, false))
		r.gatewayUses(r.a)
	})
}

func TestPredecessorIsNotAnnounced(t *testing.T) {
	bothVersions(t, func(r *rig) {
		r.gateway.ip("neighbour add %s dev br0 lladdr 02:00:00:00:00:99 nud stale", r.addr.Addr)
		c := r.newNode(4)
		r.ok(r.a.in().Answer(r.addr))
		r.b.hears(r.a)
		r.ok(r.b.in().Answer(r.addr))
		r.ok(r.a.in().Withdraw(r.addr, false))
		r.ok(c.in().Answer(r.addr))
		r.gatewayUses(c)
		r.ok(r.b.in().Withdraw(r.addr, false))
		r.gatewayUses(c)
	})
}

func TestRelayBetweenIsolatedPorts(t *testing.T) {
	bothVersions(t, func(r *rig) {
		r.gateway.ip("link set port2 type bridge_slave isolated on\nlink set port3 type bridge_slave isolated on")
		r.ok(r.a.in().Answer(r.addr))
		r.b.hearsNobody()
		r.b.await("the holder responds through the gateway", elect.Probe{Relay: true}, func(s elect.Sense) bool {
			r.a.in().Sense(r.addr)
			return s.Relayed
		})
	})
}

func TestWitnessBehindTheGateway(t *testing.T) {
	bothVersions(t, func(r *rig) {
		if r.addr.Witness = netip.MustParseAddr("198.51.100.1"); r.addr.Addr.Is6() {
			r.addr.Witness = netip.MustParseAddr("2001:db8:1::1")
		}
		r.gateway.ip("address add %s dev lo", r.addr.Witness)
		r.a.host.Set([]floating.Address{r.addr}, nil)
		r.ok(r.a.in().Refresh())
		r.a.await("the witness responds", elect.Probe{Witness: true}, func(s elect.Sense) bool { return s.Witness })
		r.gateway.ip("link set port2 down")
		r.a.await("the carrier is lost", elect.Probe{}, func(s elect.Sense) bool { return s.Problem == "eth0 has no carrier" })
	})
}

func TestSecondDeviceOnTheLinkIsNoRival(t *testing.T) {
	bothVersions(t, func(r *rig) {
		r.gateway.ip("link add port4 up master br0 type veth peer eth1 netns %s", r.a.path())
		r.a.ip("link set eth1 up")
		r.ok(r.a.in().Refresh())
		r.ok(r.a.host.Answer(r.addr))
		r.a.hearsNobody()
	})
}

func TestStackedDevices(t *testing.T) {
	for _, kind := range []string{"bridge", "bond"} {
		t.Run(kind, func(t *testing.T) {
			bothVersions(t, func(r *rig) {
				r.a.addOrSkip("upper", "address", r.a.mac, "type", kind)
				r.a.ip("address flush dev eth0\nlink set eth0 down\nlink set eth0 master upper\nlink set eth0 up")
				r.a.moveTo("upper", 2)
				r.ok(r.a.in().Answer(r.addr))
				r.b.hears(r.a)
				r.ok(r.b.in().Answer(r.addr))
				r.a.hears(r.b)
			})
		})
	}
}

func TestVLAN(t *testing.T) {
	bothVersions(t, func(r *rig) {
		for i, b := range []*box{r.a, r.b} {
			b.addOrSkip("upper", "link", "eth0", "type", "vlan", "id", "7")
			b.ip("address flush dev eth0")
			b.moveTo("upper", i+2)
		}
		untagged := r.newNode(4)
		r.ok(r.a.in().Answer(r.addr))
		r.b.hears(r.a)
		if s := untagged.in().Sense(r.addr); s.Other != "" {
			r.Errorf("a node outside of the VLAN has heard %s", s.Other)
		}
	})
}

func TestLeaseAndRepair(t *testing.T) {
	bothVersions(t, func(r *rig) {
		h := r.a.in()
		r.ok(h.Answer(r.addr))
		for _, lasting := range []bool{false, true, false} {
			h.Retain(r.addr.ID, lasting, nil)
			r.ok(h.Repair())
			if got := r.a.shown(); strings.Contains(got, "valid_lft forever") != lasting {
				r.Errorf("lasting is %v, but the kernel has %s", lasting, got)
			}
		}
		r.ok(Clean())
		r.b.hearsNobody()
		r.ok(r.a.in().Repair())
		r.b.hears(r.a)

		r.a.in()
		r.ok(Clean())
		h.kernel.renewed[r.addr.Addr] = renewal{h.entries[r.addr.ID].binding(), time.Now().Add(-Lease)}
		if err := h.Repair(); !errors.Is(err, errExpired) || r.a.shown() != "" || h.Sense(r.addr).Problem == "" {
			r.Errorf("after the lease: error %v, addresses %q; want it to stay away", err, r.a.shown())
		}
		r.ok(h.Withdraw(r.addr, false))
		r.ok(h.Answer(r.addr))
	})
}

// A DHCP client adds the machine's address again, and the gateway is outside of its subnet.
func TestNeverTheSource(t *testing.T) {
	bothVersions(t, func(r *rig) {
		r.addr.Interface = "eth0"
		r.a.host.Set([]floating.Address{r.addr}, nil)
		r.ok(r.a.in().Answer(r.addr))
		bits, flags, _ := strings.Cut(r.suffix, " ")
		r.a.ip("address del %s2%s dev eth0\naddress add %[1]s2 dev eth0 %[3]s\nroute replace %[1]s1 dev eth0\nroute replace default via %[1]s1", r.subnet, bits, flags)
		r.ok(r.a.in().Refresh())
		if got := r.a.ip("route get %s11", r.subnet); !strings.Contains(got, "src "+r.subnet+"2 ") || r.a.shown() == "" {
			r.Errorf("route %q, floating address %q; want both addresses, and the own one as the source", got, r.a.shown())
		}
	})
}

func TestAdministratorsAddressStays(t *testing.T) {
	bothVersions(t, func(r *rig) {
		r.a.ip("address add %s dev eth0", r.addr.Addr)
		_ = r.a.host.Answer(r.addr) // before it has noticed
		r.ok(r.a.host.Refresh())
		if err := r.a.host.Answer(r.addr); !errors.Is(err, ErrConfigured) {
			r.Errorf("got %v, want ErrConfigured", err)
		}
		r.ok(r.a.host.Withdraw(r.addr, false))
		r.ok(Clean())
		if got := r.a.shown(); !strings.Contains(got, "preferred_lft forever") {
			r.Errorf("the address has changed: %q", got)
		}
	})
}

func TestPlace(t *testing.T) {
	s := survey{devices: map[int]link.Device{}}
	for i, d := range [][2]string{{"eth0", "203.0.113.5/32"}, {"bond0.7", "192.0.2.5/24"}, {"docker0", "172.17.0.1/16"}, {"wg0", "10.9.0.1/24"}} {
		s.devices[i+2] = link.Device{Name: d[0], Index: i + 2, Ethernet: d[0] != "wg0"}
		s.addrs = append(s.addrs, link.Addr{Ifindex: i + 2, Prefix: netip.MustParsePrefix(d[1])})
	}
	s.routes = []link.MainRoute{{To: netip.MustParsePrefix("0.0.0.0/0"), Ifindex: 2, Gateway: netip.MustParseAddr("172.31.1.1")}}
	for _, c := range []struct{ addr, device, hook, want string }{
		{"192.0.2.10", "", "", "bond0.7"},
		{"192.0.2.10", "", "cloud", "bond0.7"},
		{"198.51.100.1", "", "cloud", "eth0"},
		{"198.51.100.1", "eth0", "", "eth0"},
		{"198.51.100.1", "", "", "no interface"},
		{"172.17.0.9", "", "", "no interface"},
		{"192.0.2.255", "", "", "the address is reserved"},
		{"192.0.2.0", "", "", "the address is reserved"},
		{"192.0.2.5", "", "cloud", "the address is already configured on bond0.7"},
		{"10.9.0.9", "wg0", "", "wg0 is not"},
		{"192.0.2.10", "eth9", "", "there is no interface eth9"},
		{"2001:db8::1", "eth0", "", "eth0 has no address"},
	} {
		p, err := s.place(floating.Address{Addr: netip.MustParseAddr(c.addr), Interface: c.device, Hook: c.hook}, false)
		if p.Device.Name != c.want && (err == nil || !strings.Contains(c.want, " ") || !strings.HasPrefix(err.Error(), c.want)) {
			t.Errorf("%+v: got %q, %v", c, p.Device.Name, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"192.0.2.1", "2001:db8::1"} {
		s := station{mac{2}, netip.MustParseAddr(text)}
		f.Add(question(s, s, true))
		f.Add(announcements(s, s)[0])
		f.Add(ping(s, s, token{1}, forRelay, false))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		m := parse(slices.Clip(frame))
		if m.kind != irrelevant && m.about.IsValid() == m.from.addr.IsValid() {
			t.Errorf("%+v: want either a subject or a sender", m)
		}
	})
}
