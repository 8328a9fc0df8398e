package handover

import (
	"bytes"
	"encoding/json"
	"math"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

var address = netip.MustParseAddr("192.0.2.10")

func connection(p ipvs.Protocol, phase ipvs.Phase, idle time.Duration) ipvs.Connection {
	client := netip.MustParseAddrPort("198.51.100.1:40000")
	return ipvs.Connection{Phase: phase, Idle: idle, Translation: ipvs.Translation{
		Protocol: p, Client: client, To: netip.AddrPortFrom(address, 80), Source: client, Backend: netip.MustParseAddrPort("10.255.0.2:80"),
	}}
}

// No request gets as far as the balancer, which is nil.
func TestRefusals(t *testing.T) {
	var nodes struct {
		http.RoundTripper
		http.ServeMux
	}
	c := New(Config{Self: "self", Nodes: &nodes, Locate: func(netip.Addr) Place { return Place{Holder: "self", Candidates: []string{"former"}} }})
	c.change(address, func(m *move) { m.Relays = map[string]*relay{"former": {adopted: maxAdopted}} })
	status := func(caller, path string, m message) int {
		text, _ := json.Marshal(m)
		w := httptest.NewRecorder()
		nodes.ServeHTTP(w, httptest.NewRequestWithContext(bulk.WithCaller(t.Context(), caller), http.MethodPost, path, bytes.NewReader(text)))
		return w.Code
	}
	one := []ipvs.Connection{connection(ipvs.TCP, ipvs.Open, 0)}
	for path := range c.handlers() {
		if got := status("stranger", path, message{Addr: address, To: "self", Connections: one}); got != http.StatusForbidden {
			t.Errorf("%s of a node without a part in the move: status %d, want 403", path, got)
		}
	}
	for name, m := range map[string]message{
		"another address":  {Addr: address.Next(), Connections: one},
		"another family":   {Addr: address, Via: netip.MustParseAddr("fe80::1")},
		"another protocol": {Addr: address, Connections: []ipvs.Connection{connection(1, ipvs.Open, 0)}},
		"a long list":      {Addr: address, Connections: slices.Repeat(one, maxBatch+1)},
	} {
		if got := status("former", pathAdopt, m); got != http.StatusBadRequest {
			t.Errorf("%s: status %d, want 400", name, got)
		}
	}
	if got := status("former", pathAdopt, message{Addr: address, Connections: one}); got == http.StatusOK {
		t.Error("more than maxAdopted connections were accepted")
	}
}

func TestLimitsOfAFormerHolder(t *testing.T) {
	x := connection(ipvs.TCP, ipvs.Open, 0)
	x.Client, x.To, x.Source, x.Backend = x.Backend, x.Client, x.To, x.Client
	c := &Carrier{moves: map[netip.Addr]*move{address: {Relays: map[string]*relay{
		"former": {Began: time.Now().Add(-2 * maxDrain), renewed: time.Now()},
	}}}}
	for _, label := range []string{"", "node1", address.Next().String()} {
		task := protocol.Endpoint{NodeID: "self", Addrs: []netip.Addr{x.Client.Addr()}, Egress: label}
		c.SetCluster(nil, []protocol.Network{{Ingress: true, Endpoints: []protocol.Endpoint{task}}})
		if senders, _ := c.cluster.Load().senders(address); outgoing(x, address, senders) {
			t.Errorf("it may hand over a connection of a task with the label %q", label)
		}
	}
	if _, left := c.step(t.Context(), nil); left {
		t.Error("it keeps its relay beyond maxDrain")
	}
}

func TestWhatARoundDoes(t *testing.T) {
	type result struct{ moves, relayed, needed bool }
	for name, c := range map[string]struct {
		ipvs.Connection
		step step
		want result
	}{
		"idle for a day":           {connection(ipvs.TCP, ipvs.Open, 24*time.Hour), staying, result{true, true, true}},
		"in its handshake":         {connection(ipvs.TCP, ipvs.Opening, 0), staying, result{relayed: true}},
		"half-closed":              {connection(ipvs.TCP, ipvs.Closing, time.Second), staying, result{moves: true, relayed: true}},
		"closed long ago":          {connection(ipvs.TCP, ipvs.Closing, time.Hour), staying, result{}},
		"reset after its adoption": {connection(ipvs.TCP, ipvs.Closed, 0), adopted, result{moves: true}},
		"forgotten by its task":    {connection(ipvs.TCP, ipvs.Open, time.Hour), disowned, result{moves: true}},
		"moved":                    {connection(ipvs.TCP, ipvs.Open, time.Minute), followed, result{}},
		"moved, with the old MAC":  {connection(ipvs.TCP, ipvs.Open, 0), followed, result{needed: true}},
		"a paused flow":            {connection(ipvs.UDP, ipvs.Open, time.Minute), staying, result{moves: true}},
		"an ended flow":            {connection(ipvs.UDP, ipvs.Open, time.Hour), staying, result{}},
	} {
		d := newDrainer(&Carrier{}, address, &drain{steps: map[ipvs.Translation]step{c.Translation: c.step}})
		s := inventory{balanced: []ipvs.Connection{c.Connection}, tasks: map[netip.Addr]string{c.Backend.Addr(): "node"}}
		callers, needed := d.remaining(s)
		if got := (result{len(d.due(s, true)["node"]) > 0, len(callers) > 0, needed > 0}); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func FuzzMessage(f *testing.F) {
	text, _ := json.Marshal(message{Addr: address, Via: address.Next(), Connections: []ipvs.Connection{connection(ipvs.TCP, ipvs.Open, 0)}})
	f.Add(text)
	f.Fuzz(func(t *testing.T, text []byte) {
		m, _ := readMessage(bytes.NewReader(text))
		for _, c := range m.Connections {
			if c.Backend.Addr().BitLen() != m.Addr.BitLen() {
				t.Errorf("%v was accepted for %s", c, m.Addr)
			}
		}
	})
}

func FuzzPacket(f *testing.F) {
	f.Add(append([]byte{0, 20, 0x45}, make([]byte, 19)...))
	f.Add([]byte{0, 1, 0x60})
	f.Fuzz(func(t *testing.T, stream []byte) {
		packet, err := readPacket(bytes.NewReader(stream), make([]byte, math.MaxUint16))
		if from, to := addressesOf(packet); err == nil && !bytes.Contains(stream[2:], append(from.AsSlice(), to.AsSlice()...)) {
			t.Errorf("%s and %s are not in %x", from, to, stream)
		}
	})
}
