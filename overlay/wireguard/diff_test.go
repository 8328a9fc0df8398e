package wireguard

import (
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// model simulates a device according to WireGuard's documentation.
type model struct {
	d     wgtypes.Device
	owner map[netip.Prefix]wgtypes.Key
}

func (m *model) find(key wgtypes.Key) int {
	return slices.IndexFunc(m.d.Peers, func(p wgtypes.Peer) bool { return p.PublicKey == key })
}

func (m *model) configure(t *testing.T, c wgtypes.Config, now time.Time) {
	t.Helper()
	if c.PrivateKey != nil {
		m.d.PrivateKey = *c.PrivateKey
	}
	if c.ListenPort != nil {
		m.d.ListenPort = *c.ListenPort
	}
	for _, pc := range c.Peers {
		i := m.find(pc.PublicKey)
		switch {
		case pc.Remove && i >= 0:
			m.d.Peers = slices.Delete(m.d.Peers, i, i+1)
			maps.DeleteFunc(m.owner, func(_ netip.Prefix, k wgtypes.Key) bool { return k == pc.PublicKey })
			continue
		case pc.Remove, pc.ReplaceAllowedIPs:
			t.Fatalf("the peer has no addresses for a moment, or does not exist: %+v", pc)
		case i < 0 && pc.UpdateOnly:
			t.Fatalf("update of a missing peer: %+v", pc)
		case i < 0:
			m.d.Peers, i = append(m.d.Peers, wgtypes.Peer{PublicKey: pc.PublicKey, LastHandshakeTime: now}), len(m.d.Peers)
		}
		if pc.Endpoint != nil {
			m.d.Peers[i].Endpoint = pc.Endpoint
		}
		if pc.PersistentKeepaliveInterval != nil {
			m.d.Peers[i].PersistentKeepaliveInterval = *pc.PersistentKeepaliveInterval
		}
		for _, ip := range pc.AllowedIPs {
			a := prefixOf(ip)
			m.owner[a] = pc.PublicKey
		}
	}
	for i := range m.d.Peers {
		m.d.Peers[i].AllowedIPs = nil
		for a, k := range m.owner {
			if k == m.d.Peers[i].PublicKey {
				m.d.Peers[i].AllowedIPs = append(m.d.Peers[i].AllowedIPs, netOf(a))
			}
		}
	}
}

// Each of several random states is reached, and addresses that stay with their peer are never touched.
func TestChangeReachesAnyState(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	now := time.Now()
	for range 200 {
		m := &model{owner: map[netip.Prefix]wgtypes.Key{}}
		for range 10 {
			want := randomDevice(rng)
			before := maps.Clone(m.owner)
			endpoints, _ := searches{}.update(want, &m.d, now)
			c := change(want, &m.d, endpoints)
			if c != nil {
				m.configure(t, *c, now)
			}
			if again := change(want, &m.d, nil); again != nil {
				t.Fatalf("a second change is needed: %+v", again)
			}
			got := map[netip.Prefix]Key{}
			for a, k := range m.owner {
				got[a] = Key(k)
			}
			if !maps.Equal(got, want.owners()) || len(m.d.Peers) != len(want.Peers) {
				t.Fatalf("have %v, want %v", got, want.owners())
			}
			if c != nil {
				untouched(t, *c, before, want.owners())
			}
		}
	}
}

// untouched fails the test if a change contains an address that stays with its peer.
func untouched(t *testing.T, c wgtypes.Config, before map[netip.Prefix]wgtypes.Key, after map[netip.Prefix]Key) {
	t.Helper()
	for _, pc := range c.Peers {
		for _, ip := range pc.AllowedIPs {
			a := prefixOf(ip)
			if was, had := before[a]; had && after[a] == Key(was) {
				t.Fatalf("%s stays with its peer, and is taken from it for a moment", a)
			}
		}
	}
}

func randomDevice(rng *rand.Rand) Device {
	d := Device{Private: Key{byte(rng.IntN(2))}, Port: uint16(1 + rng.IntN(2)), Peers: map[Key]Peer{}}
	for a := range byte(6) {
		key := Key{'p', byte(rng.IntN(5))}
		p := d.Peers[key]
		p.Endpoint = netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, key[1]}), 51820)
		if rng.IntN(3) > 0 {
			p.Allowed = append(p.Allowed, netip.AddrFrom4([4]byte{10, 0, 0, a}))
		}
		d.Peers[key] = p
	}
	return d
}

func TestRoamingPeer(t *testing.T) {
	now := time.Now()
	here, there := netip.MustParseAddrPort("192.0.2.1:51820"), netip.MustParseAddrPort("198.51.100.1:999")
	for what, c := range map[string]struct {
		published, wanted netip.AddrPort
		heard             time.Duration
		set               bool
	}{
		"roamed":                       {here, here, time.Minute, false},
		"roamed and silent":            {here, here, time.Hour, true},
		"new announcement":             {netip.MustParseAddrPort("192.0.2.9:51820"), here, time.Minute, true},
		"after a restart, active":      {netip.AddrPort{}, here, time.Minute, false},
		"at its announced address":     {here, there, time.Hour, false},
		"after a restart, silent":      {netip.AddrPort{}, here, time.Hour, true},
		"announces where it roamed to": {here, there, time.Minute, false},
		"its router maps the port":     {here, netip.AddrPortFrom(there.Addr(), here.Port()), time.Minute, false},
	} {
		key := Key{1}
		have := &wgtypes.Device{Peers: []wgtypes.Peer{{
			PublicKey: wgtypes.Key(key), Endpoint: net.UDPAddrFromAddrPort(there), PersistentKeepaliveInterval: keepalive, LastHandshakeTime: now.Add(-c.heard),
		}}}
		got, _ := searches{key: {announced: c.published}}.update(Device{Peers: map[Key]Peer{key: {Endpoint: c.wanted}}}, have, now)
		if set := len(got) > 0; set != c.set {
			t.Errorf("%s: %+v", what, got)
		}
	}
}

func TestEndpointsInTurn(t *testing.T) {
	now, at := time.Now(), netip.MustParseAddrPort
	p := Peer{Endpoint: at("192.0.2.1:51820"), Alternatives: []netip.AddrPort{at("192.0.2.1:999"), at("192.168.1.2:51820")}}
	var s search
	have := &wgtypes.Peer{}
	for i, want := range slices.Concat([]netip.AddrPort{p.Endpoint}, p.Alternatives, []netip.AddrPort{p.Endpoint}) {
		now = now.Add(attemptTime)
		if got := s.next(p, have, now); got != want {
			t.Fatalf("attempt %d: want %v, got %v", i, want, got)
		}
		have.Endpoint = net.UDPAddrFromAddrPort(want)
		if got := s.next(p, have, now.Add(time.Second)); got.IsValid() {
			t.Fatalf("attempt %d ends after a second", i)
		}
	}
	have.ReceiveBytes, p.Lost = 92, true
	if got := s.next(p, have, now.Add(time.Minute)); got.IsValid() {
		t.Errorf("an endpoint that has responded is replaced by %v", got)
	}
}
