package dns

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/meshd/meshd/test/support/need"
)

// TestBacklog compares a backlog with a list of clients in the order of their turns.
func TestBacklog(t *testing.T) {
	type client struct {
		addr    netip.Addr
		queries [][]byte
	}
	var turns []*client
	var b backlog
	random := rand.New(rand.NewPCG(1, 2))
	buffer := make([]byte, querySize)
	take := func() {
		var from rawAddr
		got := buffer[:b.take(buffer, &from)]
		next := turns[0]
		if !slices.Equal(got, next.queries[0]) || from[0] != next.addr.As4()[3] {
			t.Fatalf("took %d bytes of client %d, want %d of %s", len(got), from[0], len(next.queries[0]), next.addr)
		}
		turns = turns[1:]
		if next.queries = next.queries[1:]; len(next.queries) > 0 {
			turns = append(turns, next)
		}
	}
	for range 20000 {
		if random.IntN(2) == 0 && len(turns) > 0 {
			take()
			continue
		}
		id := byte(random.IntN(8))
		addr, packet := netip.AddrFrom4([4]byte{10, 0, 0, id}), make([]byte, 20+random.IntN(600))
		packet[0], packet[1] = byte(random.IntN(256)), byte(random.IntN(256))
		if !b.add(addr, packet, &rawAddr{id}) {
			t.Fatal("no room")
		}
		i := slices.IndexFunc(turns, func(c *client) bool { return c.addr == addr })
		if i < 0 {
			turns, i = append(turns, &client{addr: addr}), len(turns)
		}
		turns[i].queries = append(turns[i].queries, packet)
	}
	for len(turns) > 0 {
		take()
	}
	if !b.empty() || b.used != 0 || len(b.clients) != 0 {
		t.Errorf("not empty: %+v", b)
	}
}

func TestBacklogHasRoomForOthers(t *testing.T) {
	var b backlog
	for client := range byte(8) {
		n := 0
		for b.add(netip.AddrFrom4([4]byte{10, 0, 0, client}), make([]byte, 40), &rawAddr{client}) {
			n++
		}
		if want := maxBacklog >> (client + 1); n != want {
			t.Errorf("client %d has room for %d queries, want %d", client, n, want)
		}
	}
}

// One client has filled the receive buffer before another sends its first query.
func TestOneClientDoesNotStarveOthers(t *testing.T) {
	need.Root(t)
	server, err := listenUDP(t.Context(), netip.MustParseAddrPort("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	ask := func(from string, times int) *net.UDPConn {
		conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, server.LocalAddr().(*net.UDPAddr))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		packet, err := new(mdns.Msg).SetQuestion("web.", mdns.TypeA).Pack()
		if err != nil {
			t.Fatal(err)
		}
		for range times {
			if _, err := conn.Write(packet); err != nil {
				t.Fatal(err)
			}
		}
		return conn
	}
	const flood = 2000 // about 2700 fit
	ask("127.0.0.1", flood)
	waiting := ask("127.0.0.9", 5)
	server.SetDeadline(time.Now().Add(20 * time.Second))
	b, err := newBatch(server)
	if err != nil {
		t.Fatal(err)
	}
	n, err := b.read()
	if err != nil {
		t.Fatal(err)
	}
	first := 0
	for i := range n {
		if _, from := b.query(i); from.Addr() == netip.MustParseAddr("127.0.0.9") {
			first++
			b.add(i, []byte("answer"))
		}
	}
	if n != batchSize || first != 5 {
		t.Errorf("%d of 5 queries are among the first %d", first, n)
	}
	if err := b.flush(); err != nil {
		t.Fatal(err)
	}
	waiting.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := waiting.Read(make([]byte, 10)); err != nil {
		t.Errorf("no answer: %v", err)
	}
	got := n
	for got < flood+5 {
		if n, err = b.read(); err != nil {
			t.Fatalf("after %d queries: %v", got, err)
		}
		got += n
	}
	if len(b.refused) != 0 {
		t.Errorf("%d queries were dropped", len(b.refused))
	}
	server.Close()
	if _, err := b.read(); !errors.Is(err, net.ErrClosed) {
		t.Error(err)
	}
}
