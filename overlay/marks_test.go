package overlay

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/test/support/long"
)

func peersOf(addrs []netip.Addr) (out []Peer) {
	for _, a := range addrs {
		out = append(out, Peer{Addr: a})
	}
	return out
}

// colliding returns addresses, many of which have the same preferred mark.
func colliding(r *rand.Rand) netip.Addr {
	if r.IntN(4) == 0 {
		return netip.AddrFrom16([16]byte{0xfd, byte(r.IntN(4)), 15: byte(r.IntN(8))})
	}
	return netip.AddrFrom4([4]byte{byte(1 + r.IntN(200)), 0, 0, byte(1 + r.IntN(4))})
}

// Nodes join, leave and choose their addresses, and the daemon restarts. No node gets a mark that another one
// has or recently had, and each keeps its own.
func TestMarksAreUnique(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 1))
	s := State{Local: netip.MustParseAddr("192.0.2.1"), Networks: []Network{meshNetwork()}}
	var m nodeMarks
	var held object.Set
	var here []netip.Addr
	had := map[uint32]netip.Addr{} // marks assigned since the last restart, and those in use at that restart
	for step := range long.Size(500, 2000) {
		switch n := r.IntN(20); {
		case n < 12:
			here = append(here, colliding(r))
		case n < 18 && len(here) > 0:
			i := r.IntN(len(here))
			here = append(here[:i:i], here[i+1:]...)
		case n == 18 && r.IntN(5) == 0: // a restart; the packet filter may have been flushed
			m = nil
			clear(had)
			for _, a := range here {
				had[held[object.Node{Addr: a}].(uint32)] = a
			}
			if r.IntN(2) == 0 {
				for _, a := range here {
					delete(held, object.Node{Addr: a})
				}
			}
		}
		r.Shuffle(len(here), func(i, j int) { here[i], here[j] = here[j], here[i] })
		s.Peers = peersOf(here)
		m = m.assign(held, s.Peers)
		for _, a := range here {
			mark := m[a]
			if other, taken := had[mark]; taken && other != a || mark&^markBits != rule.MarkPrefix {
				t.Fatalf("seed %d, step %d: %s has mark %x, which %s has", seed, step, a, mark, other)
			}
			had[mark] = a
		}
		for mark, a := range had {
			if m[a] != mark {
				t.Fatalf("seed %d, step %d: %s had mark %x, and has %x", seed, step, a, mark, m[a])
			}
		}
		held = wantBridge(s, hostInfo{active: true, tunnel: 3, marks: m})
	}
}

// The marks of an earlier process stay, since connections carry them.
func TestMarksOfEarlierProcess(t *testing.T) {
	victim, intruder := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("10.0.2.7")
	held := object.Set{
		object.Node{Addr: victim}: uint32(0), object.Node{Addr: intruder}: uint32(0),
		object.Hop{Key: link.HopKey{Table: 0x6d000207, To: netip.MustParsePrefix("0.0.0.0/0")}}: link.Hop{Ifindex: 3, Node: victim, VNI: 4096},
	}
	m := nodeMarks(nil).assign(held, peersOf([]netip.Addr{intruder, victim}))
	if m[victim] != 0x6d000207 || m[intruder] != 0x6d000208 {
		t.Errorf("%x", m)
	}
	if got := nodeMAC(victim); got != [6]byte{2, 0x6e, 192, 0, 2, 7} {
		t.Errorf("the MAC is %x", got)
	}
}

func TestMaxMarks(t *testing.T) {
	m := nodeMarks{}
	gone, stays := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	m = m.assign(nil, peersOf([]netip.Addr{gone, stays}))
	for i := range maxMarks - 2 {
		m[netip.AddrFrom4([4]byte{11, byte(i >> 16), byte(i >> 8), byte(i)})] = rule.MarkPrefix | uint32(0x800000+i)
	}
	was := m[stays]
	m = m.assign(nil, peersOf([]netip.Addr{stays, netip.MustParseAddr("12.0.0.2")}))
	if len(m) != 2 || m[stays] != was || m[netip.MustParseAddr("12.0.0.2")] == was {
		t.Errorf("%d are left: %x", len(m), m)
	}
}
