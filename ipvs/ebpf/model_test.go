package ebpf

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/test/support/long"
)

const modelLimit = 128

// known is an established connection as its two ends know it.
type known struct {
	*conn
	host   int
	closed [2]bool // by side
	silent uint32  // seconds
}

// model is a list of the established connections, and the rules of the manual.
type model struct {
	pair
	*testing.T
	*rand.Rand
	list          []*known
	port, refused int
}

func TestTableAgainstModel(t *testing.T) {
	for seed := range long.Size[uint64](4, 200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &model{T: t, Rand: rand.New(rand.NewPCG(seed, 86)), port: 1024}
			m.pair = pair{newRigOf(t, ModeAuto, modelLimit), newRigOf(t, ModeAuto, 4*modelLimit)}.set()
			m.a.fixSalt()
			for step := range 1500 {
				m.step(step%750 < 500, seed%2 == 0)
				m.compare()
			}
			if m.refused == 0 {
				t.Error("the table was never full")
			}
			for len(m.list) > 0 {
				m.close(m.list[0])
			}
			m.wait(conntable.GivenUpTime+1, true)
			m.a.wantEmpty()
			m.b.wantEmpty()
		})
	}
}

func (m *model) step(filling, daemonRuns bool) {
	n := m.IntN(100)
	if len(m.list) == 0 || n < 10 || filling && n < 50 {
		m.open()
		return
	}
	c := m.list[m.IntN(len(m.list))]
	switch {
	case n < 68:
		m.close(c)
	case n < 72:
		m.must(c, "reset", c.send(side(m.IntN(2)), rst, ""))
		m.remove(c)
	case n < 77:
		m.forgeReset(c)
	case n < 80:
		m.flood()
	case n < 83:
		m.wait([]uint32{1, 61, 121, 1000, 4000, 2 * 86400}[m.IntN(6)], daemonRuns)
	default:
		m.exchange(c, c.openSide(m.Rand), ack, "data")
	}
}

func (c *known) openSide(r *rand.Rand) side {
	s := side(r.IntN(2))
	if c.closed[s] {
		return 1 - s
	}
	return s
}

func (m *model) must(c *known, what string, ok bool) {
	m.Helper()
	if !ok {
		m.Fatalf("%s from %s, closed %v, silent for %d s: the %s did not arrive", c.way, c.client, c.closed, c.silent, what)
	}
}

func (m *model) count(matches func(*known) bool) (n int) {
	for _, c := range m.list {
		if matches(c) {
			n++
		}
	}
	return n
}

func (m *model) remove(c *known) {
	m.list = slices.DeleteFunc(m.list, func(o *known) bool { return o == c })
}

// open tries a connection. Half of them come from one host.
func (m *model) open() {
	m.port++
	c := &known{host: m.IntN(2) * m.IntN(20)}
	c.conn = m.conn(ways[m.IntN(len(ways))], c.host, m.port)
	own := m.count(func(o *known) bool { return o.host == c.host && (o.way == toVIP) == (c.way == toVIP) })
	parts := m.a.counts().Parts
	room := modelLimit - len(m.list) - int(parts[conntable.Inside]+parts[conntable.Outside])
	if c.way != toVIP {
		room -= modelLimit / 16
	}
	want := room > 0 && (len(m.list) < modelLimit*3/4 || own <= modelLimit/64)
	first := c.segment(byClient, syn, "")
	if got := c.carry(byClient, first); got != want {
		m.Fatalf("%s: admitted is %v with %d connections, %d of this client, and the parts %v", c.way, got, len(m.list), own, parts)
	}
	if !want {
		m.refused++
		return
	}
	if m.IntN(4) == 0 {
		m.must(c, "repeated SYN", c.carry(byClient, first))
	}
	c.got[byServer] = c.next[byClient]
	m.exchange(c, byServer, syn|ack, "")
	m.list = append(m.list, c)
}

// exchange repeats a segment until its acknowledgement arrives. Either may be lost before or behind the nodes.
func (m *model) exchange(c *known, from side, flags uint8, data string) {
	lost := func() bool { return m.IntN(6) == 0 }
	arrives := func(from side, f frame) bool {
		if lost() {
			return false
		}
		m.must(c, fmt.Sprintf("segment %#x of side %d", f.flags, from), c.carry(from, f))
		return !lost()
	}
	f := c.segment(from, flags, data)
	c.got[1-from] = c.next[from]
	for done := false; !done; {
		done = arrives(from, f) && arrives(1-from, c.segment(1-from, ack, ""))
	}
	c.silent = 0
}

func (m *model) close(c *known) {
	from := c.openSide(m.Rand)
	m.exchange(c, from, fin|ack, []string{"", "last words"}[m.IntN(2)])
	c.closed[from] = true
	if c.closed[1-from] {
		m.remove(c)
	}
}

// forgeReset sends a reset that the server ignores. If it is within the window, the server sends a challenge ACK.
func (m *model) forgeReset(c *known) {
	if c.way == toVIP {
		return
	}
	f, near := c.segment(byClient, rst, ""), m.IntN(2) == 0
	f.seq += map[bool]uint32{true: 1000, false: 1 << 30}[near]
	m.must(c, "forged reset", c.carry(byClient, f))
	if near {
		m.must(c, "challenge", c.send(byServer, ack, ""))
	}
	c.silent = 0
}

// flood sends datagrams and handshakes from forged addresses.
func (m *model) flood() {
	for range modelLimit {
		m.port++
		c := m.conn(ways[1+m.IntN(3)], 1000+m.IntN(60000), m.port)
		if m.IntN(2) == 0 {
			c.carry(byClient, frame{proto: 17, payload: []byte("x")})
		} else if c.send(byClient, syn, "") && c.send(byServer, syn|ack, "") {
			c.got[byClient] += 1 + m.Uint32N(1<<31)
			c.send(byClient, ack, "")
		}
	}
}

// wait lets time pass. Connections speak before five days are over.
func (m *model) wait(seconds uint32, sweep bool) {
	for _, c := range m.list {
		if c.silent+seconds > conntable.ForgottenTime-3600 {
			m.exchange(c, c.openSide(m.Rand), ack, "data")
		}
		c.silent += seconds
	}
	for _, r := range []*rig{m.a, m.b} {
		r.pass(seconds)
		if sweep {
			r.sweep()
		}
	}
}

// compare checks the counts of both nodes.
func (m *model) compare() {
	for r, passes := range map[*rig]func(*known) bool{
		m.a: func(*known) bool { return true },
		m.b: func(c *known) bool { return c.way == toOtherNode || c.way == withReturn },
	} {
		parts, limit := r.counts().Parts, int32(r.connections)
		if want := m.count(passes); int(parts[conntable.Established]) != want {
			m.Fatalf("a table of %d has the parts %v, want %d established connections", limit, parts, want)
		}
		if parts[conntable.Outside] > limit/8 || parts[conntable.Queued] > limit/2 {
			m.Fatalf("a table of %d has the parts %v, want at most an eighth from outside, and half in the queue", limit, parts)
		}
		if got, want := r.openTCP(), m.count(func(c *known) bool { return passes(c) && !c.closed[byServer] }); got != want {
			m.Fatalf("a table of %d counts %d open connections, want %d", limit, got, want)
		}
	}
}
