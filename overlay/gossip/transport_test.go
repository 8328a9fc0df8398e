package gossip

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"

	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/test/support/eventually"
)

// encode returns a message of memberlist.
func encode(t testing.TB, kind byte, values ...any) []byte {
	t.Helper()
	out := bytes.NewBuffer([]byte{kind})
	enc := codec.NewEncoder(out, &codec.MsgpackHandle{})
	for _, v := range values {
		if err := enc.Encode(v); err != nil {
			t.Fatal(err)
		}
	}
	return out.Bytes()
}

// seal encrypts a message like members do. Streams have a header, packets have none.
func seal(t testing.TB, key, plain []byte, asStream bool) []byte {
	t.Helper()
	block, err := aes.NewCipher(key)
	if err != nil {
		t.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	nonce := make([]byte, gcm.NonceSize())
	var header []byte
	if asStream {
		header = binary.BigEndian.AppendUint32([]byte{encryptMsg}, uint32(1+len(nonce)+len(plain)+gcm.Overhead()))
	}
	out := append(append(bytes.Clone(header), encryptionVersion), nonce...)
	return gcm.Seal(out, nonce, plain, header)
}

// dialFrom connects to a node from an address of the loopback device.
func dialFrom(t *testing.T, from string, to netip.AddrPort) net.Conn {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}, Timeout: limit}
	conn, err := d.Dial("tcp", to.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// A sender without a key must not make a node read a message that is larger than any in a cluster of its size.
func TestLargeMessage(t *testing.T) {
	c := newCluster(t, 2)
	c.tune = func(m *memberlist.Config) { m.TCPTimeout = time.Hour }
	c.startAll()
	conn := dialFrom(t, "127.80.0.1", c.all[0].Addr)
	const size = 19 << 20 // below memberlist's own limit
	if _, err := conn.Write(binary.BigEndian.AppendUint32([]byte{encryptMsg}, size)); err != nil {
		t.Fatal(err)
	}
	chunk := make([]byte, 64<<10)
	for sent := 0; sent < size; sent += len(chunk) {
		if _, err := conn.Write(chunk); err != nil {
			return
		}
	}
	t.Error("the node read all of it")
}

// The number of streams per address is limited, however long memberlist waits for each.
func TestStreamLimitPerAddress(t *testing.T) {
	c := newCluster(t, 2)
	c.tune = func(m *memberlist.Config) { m.TCPTimeout = time.Hour }
	c.startAll()
	const extra = 3
	var conns []net.Conn
	for range maxPerOther + extra {
		conns = append(conns, dialFrom(t, "127.80.0.1", c.all[0].Addr))
	}
	eventually.Within(limit).NoError(c.t, "the streams beyond the limit are closed", func() error {
		open := 0
		for _, conn := range conns {
			conn.SetReadDeadline(time.Now().Add(time.Millisecond))
			if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
				open++
			}
		}
		if open != maxPerOther {
			return fmt.Errorf("%d are open", open)
		}
		return nil
	})
	c.stop(1)
	c.start(1, key(1)) // members still exchange their state
	c.waitComplete()
}

// Members have the key, but must not be able to stop another node's daemon.
func TestMalformedMessagesOfMembers(t *testing.T) {
	c := newCluster(t, 2)
	c.startAll()
	for name, plain := range map[string][]byte{
		"empty":           {},
		"too many nodes":  encode(t, pushPullMsg, stateHeader{Nodes: 1 << 50}),
		"negative number": encode(t, pushPullMsg, stateHeader{Nodes: -1}),
		"huge user state": encode(t, pushPullMsg, stateHeader{UserStateLen: 1 << 50}),
		"one version":     encode(t, pushPullMsg, stateHeader{Nodes: 1}, nodeState{Name: "x", Vsn: []byte{1}}),
		"one, by position": encode(t, pushPullMsg, stateHeader{Nodes: 1},
			[]any{"abcdef", []byte{127, 0, 0, 9}, uint16(1), []byte{}, uint32(1), 0, []byte{1}}),
		"huge user message":  encode(t, 8, struct{ UserMsgLen int }{1 << 50}),
		"compressed, broken": {9},
	} {
		t.Run(name, func(t *testing.T) {
			conn := dialFrom(t, "127.80.0.2", c.all[0].Addr)
			if _, err := conn.Write(seal(t, key(1), plain, true)); err != nil {
				t.Fatal(err)
			}
			conn.SetReadDeadline(time.Now().Add(limit))
			answer, err := conn.Read(make([]byte, 1<<10))
			if errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the stream stays open, after %d bytes", answer)
			}
		})
	}
	udp, err := net.Dial("udp", c.all[0].Addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	known := nodeState{Name: c.all[1].ID, Addr: c.all[1].Addr.Addr().AsSlice(), Port: c.all[1].Addr.Port(), Incarnation: 1 << 20, Vsn: []byte{1, 5, 2}}
	if _, err := udp.Write(seal(t, key(1), encode(t, aliveMsg, struct {
		Incarnation uint32
		Node        string
		Addr        []byte
		Port        uint16
		Vsn         []uint8
	}{known.Incarnation, known.Name, known.Addr, known.Port, known.Vsn}), false)); err != nil {
		t.Fatal(err)
	}
	if err := c.nodes[1].Ping(t.Context(), c.all[0].ID, c.all[0].Addr); err != nil {
		t.Error(err)
	}
	c.waitComplete()
}

// Packets without a key, and kinds of messages that nodes do not send, are dropped.
func TestCheckPacket(t *testing.T) {
	ping := encode(t, pingMsg, struct{ SeqNo uint32 }{1})
	compound := func(parts ...[]byte) []byte {
		out := []byte{compoundMsg, byte(len(parts))}
		for _, p := range parts {
			out = binary.BigEndian.AppendUint16(out, uint16(len(p)))
		}
		return append(out, bytes.Join(parts, nil)...)
	}
	longName := encode(t, suspectMsg, struct{ Node, From string }{"n01", strings.Repeat("x", maxNodeMessage)})
	ring, err := memberlist.NewKeyring([][]byte{key(1), key(2)}, key(1))
	if err != nil {
		t.Fatal(err)
	}
	c := &checker{ring: ring}
	for name, tc := range map[string]struct {
		packet []byte
		ok     bool
	}{
		"plain":                {ping, false},
		"another key":          {seal(t, key(3), ping, false), false},
		"ping":                 {seal(t, key(1), ping, false), true},
		"with an older key":    {seal(t, key(2), ping, false), true},
		"with a checksum":      {seal(t, key(1), append([]byte{crcMsg, 0, 0, 0, 0}, ping...), false), true},
		"compound":             {seal(t, key(1), compound(ping, ping), false), true},
		"compound in compound": {seal(t, key(1), compound(compound(ping)), false), false},
		"truncated compound":   {seal(t, key(1), compound(ping)[:6], false), false},
		"compressed":           {seal(t, key(1), append([]byte{9}, ping...), false), false},
		"compressed part":      {seal(t, key(1), compound(ping, []byte{9}), false), false},
		"user message":         {seal(t, key(1), []byte{userMsg, 1}, false), true},
		"long name":            {seal(t, key(1), longName, false), false},
		"long name in a part":  {seal(t, key(1), compound(ping, longName), false), false},
	} {
		if _, err := c.packet(tc.packet); (err == nil) != tc.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The state of a cluster fits into the limit, also for a node without a list of members.
func TestStateOfLargeClusters(t *testing.T) {
	for _, n := range []int{0, 1000, 5000} {
		g := newGate()
		members := make([]Member, n)
		for i := range members {
			members[i] = Member{ID: fmt.Sprintf("%025d", i), Addr: netip.AddrPortFrom(netip.IPv6Loopback(), wellknown.GossipPort)}
		}
		g.list(members)
		values := []any{stateHeader{Nodes: max(n, 1000)}}
		for i := range max(n, 1000) {
			values = append(values, nodeState{
				Name: fmt.Sprintf("%025d", i), Addr: net.IPv6loopback, Port: wellknown.GossipPort, Meta: []byte(leavingMeta),
				Incarnation: 1 << 30, Vsn: []byte{1, 5, 2, 0, 0, 0},
			})
		}
		state := encode(t, pushPullMsg, values...)
		if 2*len(state) > g.maxMessage() {
			t.Errorf("%d members: the state has %d bytes, the limit is %d: too close", n, len(state), g.maxMessage())
		}
		if err := checkStream(state); err != nil {
			t.Errorf("%d members: %v", n, err)
		}
	}
}

// A member cannot make the others store names of any length.
func TestLongNames(t *testing.T) {
	vsn := []byte{1, 5, 2, 0, 0, 0}
	for size, ok := range map[int]bool{len(leavingMeta): true, maxNodeMessage: false} {
		state := encode(t, pushPullMsg, stateHeader{Nodes: 2}, nodeState{Name: "a", Vsn: vsn}, nodeState{Name: strings.Repeat("x", size), Vsn: vsn})
		if err := checkStream(state); (err == nil) != ok {
			t.Errorf("a name of %d bytes: %v", size, err)
		}
	}
}

// describe returns the description of a node with this name.
func describe(name string) *memberlist.Node {
	return &memberlist.Node{Name: name, Addr: net.IPv4(127, 0, 0, 1).To4(), Port: 7946, PMin: 1, PMax: memberlist.ProtocolVersionMax, PCur: version}
}

// A single node with other versions, or without an address, would stop all exchanges of state for as long as
// any node remembers it.
func TestInvalidNodes(t *testing.T) {
	g := newGate()
	g.list([]Member{{ID: "listed"}})
	for name, change := range map[string]func(*memberlist.Node){
		"a version to come":      func(n *memberlist.Node) { n.PMin, n.PMax, n.PCur = 200, 200, 200 },
		"only a version to come": func(n *memberlist.Node) { n.PMin = version + 1 },
		"other delegates":        func(n *memberlist.Node) { n.DMin, n.DMax, n.DCur = 1, 1, 1 },
		"no address":             func(n *memberlist.Node) { n.Addr = nil },
		"half an address":        func(n *memberlist.Node) { n.Addr = n.Addr[:2] },
		"a long name":            func(n *memberlist.Node) { n.Name = strings.Repeat("x", maxName+1) },
		"long metadata":          func(n *memberlist.Node) { n.Meta = make([]byte, maxMeta+1) },
	} {
		n := describe("listed")
		change(n)
		if err := g.NotifyAlive(n); !errors.Is(err, errInvalidNode) {
			t.Errorf("%s: %v", name, err)
		}
	}
	leaver := describe("listed")
	leaver.Meta = []byte(leavingMeta)
	if err := g.NotifyAlive(leaver); err != nil {
		t.Error(err)
	}
}

// A member cannot make the others store an unlimited number of nodes.
func TestUnlistedNodes(t *testing.T) { synctest.Test(t, testUnlistedNodes) }

func testUnlistedNodes(t *testing.T) {
	g := newGate()
	g.list([]Member{{ID: "listed"}})
	for i := range maxUnlisted {
		if err := g.NotifyAlive(describe(fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}
	if err := g.NotifyAlive(describe("one more")); !errors.Is(err, errUnlisted) {
		t.Errorf("one more: %v", err)
	}
	if err := g.NotifyAlive(describe("listed")); err != nil {
		t.Error(err)
	}
	g.list([]Member{{ID: "one more"}})
	if err := g.NotifyAlive(describe("one more")); err != nil {
		t.Error(err)
	}
	if err := g.NotifyAlive(describe("another")); !errors.Is(err, errUnlisted) {
		t.Errorf("another list, which any member can cause, makes room: %v", err)
	}
	// New nodes are accepted again once memberlist has removed dead ones.
	for i := range maxUnlisted {
		g.joined(fmt.Sprint(i))
	}
	g.left("7")
	g.left("8")
	time.Sleep(reapedAfter)
	if err := g.NotifyAlive(describe("8")); err != nil { // it is back
		t.Error(err)
	}
	g.joined("8")
	if err := g.NotifyAlive(describe("7")); err != nil { // an old message
		t.Error(err)
	}
	time.Sleep(time.Second)
	if err := g.NotifyAlive(describe("another")); err != nil {
		t.Error(err)
	}
	if err := g.NotifyAlive(describe("yet another")); !errors.Is(err, errUnlisted) {
		t.Errorf("yet another: %v", err)
	}
}

func FuzzMessages(f *testing.F) {
	f.Add(encode(f, pushPullMsg, stateHeader{Nodes: 1}, nodeState{Name: "x", Vsn: []byte{1, 5, 2, 0, 0, 0}}))
	f.Add([]byte{compoundMsg, 1, 0, 2, pingMsg, 0x80})
	f.Fuzz(func(t *testing.T, plain []byte) {
		if checkStream(plain) == nil && plain[0] == compoundMsg {
			t.Error("a stream with a compound message")
		}
		if checkPacket(plain, true) == nil && plain[0] == pushPullMsg {
			t.Error("a packet with a state")
		}
	})
}

// lines counts log lines.
type lines struct{ n atomic.Int64 }

func (l *lines) Write(line []byte) (int, error) {
	l.n.Add(1)
	return len(line), nil
}

// A member that reports a node as leaving and returning all the time causes only a few changes per second.
func TestNodesThatComeAndGo(t *testing.T) {
	c := newCluster(t, 2)
	var changes lines
	c.log = slog.New(slog.NewTextHandler(&changes, nil))
	c.startAll()
	c.stop(1)
	start, before := time.Now(), changes.n.Load()
	for i := uint32(1000); time.Since(start) < 10*changePause || changes.n.Load() < before+2; i++ {
		c.announce(0, 1, i, i/50%2 == 0) // long enough to be checked
		time.Sleep(time.Millisecond)
		if time.Since(start) > limit {
			t.Fatal("no changes are logged")
		}
	}
	if most := int64(time.Since(start)/changePause) + 2; changes.n.Load()-before > most {
		t.Errorf("%d changes in %v, at most %d expected", changes.n.Load()-before, time.Since(start), most)
	}
}

// announce sends node to a forged alive message for node about, with or without the leaving metadata.
func (c *cluster) announce(to, about int, incarnation uint32, leaves bool) {
	c.t.Helper()
	udp, err := net.Dial("udp", c.all[to].Addr.String())
	if err != nil {
		c.t.Fatal(err)
	}
	defer udp.Close()
	var meta []byte
	if leaves {
		meta = []byte(leavingMeta)
	}
	m := c.all[about]
	news := struct {
		Incarnation uint32
		Node        string
		Addr        []byte
		Port        uint16
		Meta        []byte
		Vsn         []uint8
	}{incarnation, m.ID, m.Addr.Addr().AsSlice(), m.Addr.Port(), meta, []byte{1, 5, 2, 0, 0, 0}}
	if _, err := udp.Write(seal(c.t, key(1), encode(c.t, aliveMsg, news), false)); err != nil {
		c.t.Fatal(err)
	}
}

// A member cannot take other nodes out of service by announcing that they leave, which they cannot refute.
func TestForgedLeave(t *testing.T) {
	c := newCluster(t, 4)
	c.startAll()
	for about := range c.all {
		for to := range c.all { // they may not pass it on to each other for 15 seconds
			c.announce(to, about, math.MaxUint32, true)
		}
	}
	eventually.Within(limit).NoError(c.t, "all nodes have received it", func() error {
		for i, n := range c.running() {
			if said := leaving(n.memberlist()); len(said) != len(c.all)-1 {
				return fmt.Errorf("node %d has received it for %v", i, said)
			}
		}
		return nil
	})
	c.always(2*recheckResponsive, "no node accepts it", c.noneDown)
}
