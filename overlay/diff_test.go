package overlay

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
)

func testPort(mesh bool) port {
	return port{ifindex: 7, Attachment: Attachment{
		ID: "0123456789abcdef", NetworkID: "net1", VNI: 4097, Mesh: mesh, MAC: "02:42:0a:00:01:02",
		Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.1.2/24")},
	}}
}

func TestDiffOrder(t *testing.T) {
	s := State{Peers: []Peer{{Addr: netip.MustParseAddr("192.0.2.1")}}, Networks: []Network{meshNetwork()}}
	all := wantEBPF(s, hostInfo{active: true, tunnel: 3, loopback: 1, underlay: []int{2}, ports: []port{testPort(false)}})
	ops := object.Diff(all, object.Set{}, 0, object.LastRank)
	if len(ops) != len(all) {
		t.Fatalf("%d operations for %d objects", len(ops), len(all))
	}
	for i := 1; i < len(ops); i++ {
		if ops[i-1].Rank() > ops[i].Rank() {
			t.Errorf("%T before %T", ops[i-1].Object, ops[i].Object)
		}
	}
	ops = object.Diff(object.Set{}, all, 0, object.LastRank)
	for i := 1; i < len(ops); i++ {
		if !ops[i].Remove || ops[i-1].Rank() < ops[i].Rank() {
			t.Errorf("removing %T before %T", ops[i-1].Object, ops[i].Object)
		}
	}
}

func TestDiffAddsBeforeItRemoves(t *testing.T) {
	key := func(i byte) object.Key {
		return object.Endpoint{Key: datapath.EndpointKey{VNI: 1, Addr: datapath.AddrOf(netip.AddrFrom4([4]byte{10, 0, 0, i}))}}
	}
	held := object.Set{key(1): 1, key(2): 2}
	ops := object.Diff(object.Set{key(2): 3, key(3): 4}, held, 0, object.LastRank)
	if len(ops) != 3 || ops[0].Remove || ops[1].Remove || !ops[2].Remove || ops[2].Object != key(1) {
		t.Errorf("operations: %+v", ops)
	}
	if ops := object.Diff(held, held, 0, object.LastRank); len(ops) != 0 {
		t.Errorf("operations without a difference: %+v", ops)
	}
}

// For any two states, the operations transform one into the other.
func TestDiffReachesAnyState(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	some := func() object.Set {
		w := object.Set{}
		for range random.IntN(40) {
			w[object.Iface{Ifindex: random.Uint32N(30)}] = random.IntN(3)
			w[object.Peer{Addr: datapath.Addr{byte(random.IntN(30))}}] = object.Present{}
		}
		return w
	}
	for range 500 {
		held, wanted := some(), some()
		for _, op := range object.Diff(wanted, held, 0, object.LastRank) {
			if op.Remove {
				delete(held, op.Object)
			} else {
				held[op.Object] = op.Value
			}
		}
		if len(object.Diff(wanted, held, 0, object.LastRank)) != 0 || len(held) != len(wanted) {
			t.Fatalf("want %v, got %v", wanted, held)
		}
	}
}

func TestWithoutState(t *testing.T) {
	remote := object.Endpoint{Key: datapath.EndpointKey{VNI: 4097, Addr: datapath.AddrOf(netip.MustParseAddr("10.0.1.9"))}}
	gone := object.Endpoint{Key: datapath.EndpointKey{VNI: 4097, Addr: datapath.AddrOf(netip.MustParseAddr("10.0.1.8"))}}
	peer := object.Peer{Addr: datapath.AddrOf(netip.MustParseAddr("192.0.2.1"))}
	route := object.Route{To: netip.MustParseAddr("10.0.1.2")}
	withSource := link.Route{Ifindex: 7, Source: netip.MustParseAddr("10.0.1.1")}
	held := object.Set{
		remote: datapath.RemoteEndpoint(netip.MustParseAddr("192.0.2.1")),
		gone:   datapath.LocalEndpoint(6, datapath.MAC{}), object.Iface{Ifindex: 6}: datapath.Iface{},
		peer: object.Present{}, object.Masquerade{}: "10.0.1.0/24", route: withSource,
	}
	ops := withoutState(object.Diff(wantEBPF(State{}, hostInfo{ports: []port{testPort(true)}}), held, 0, object.LastRank), held)
	for _, op := range ops {
		if op.Remove && op.Object != gone && op.Object != (object.Iface{Ifindex: 6}) {
			t.Errorf("%T would be removed", op.Object)
		}
		if op.Object == route {
			t.Errorf("the route would lose its source: %+v", op)
		}
	}
	if len(ops) < 4 {
		t.Errorf("too few changes for the local container: %+v", ops)
	}
}

func TestLocalContainerReplacesRemoteEndpoint(t *testing.T) {
	p := testPort(false)
	s := State{Endpoints: []Endpoint{{VNI: 4097, Addr: p.Addrs[0].Addr(), Node: netip.MustParseAddr("192.0.2.9")}}}
	w := wantEBPF(s, hostInfo{ports: []port{p}})
	e := w[object.Endpoint{Key: datapath.EndpointKey{VNI: 4097, Addr: datapath.AddrOf(p.Addrs[0].Addr())}}].(datapath.Endpoint)
	if !e.Local() {
		t.Errorf("endpoint: %+v", e)
	}
}

func TestRoutesForMeshNetworkOnly(t *testing.T) {
	for mesh, routes := range map[bool]int{false: 0, true: 1} {
		n := 0
		for o := range wantEBPF(State{}, hostInfo{ports: []port{testPort(mesh)}}) {
			if _, ok := o.(object.Route); ok {
				n++
			}
		}
		if n != routes {
			t.Errorf("mesh %v: %d routes", mesh, n)
		}
	}
}

func TestAliasRoundTrip(t *testing.T) {
	a := Attachment{
		ID:        "37d588c4af46c807a2f0c6bc3e72d39ca3ae5aaaea6e899abc9ecdc297929098",
		NetworkID: "abcdefghijklmnopqrstuvwxy", VNI: maxVNI, Mesh: true, NoGateway: true, MAC: "02:42:0a:ff:ff:07",
		TaskID: "abcdefghijklmnopqrstuvwxy", Addrs: []netip.Prefix{
			netip.MustParsePrefix("10.255.255.107/16"), netip.MustParsePrefix("fdff:1234:5678:9abc:def0:1234:5678:9abc/128"),
		},
	}
	s, err := encodeAlias(a)
	if err != nil {
		t.Fatal(err)
	}
	if len(s) > 255 {
		t.Errorf("%d bytes exceed the kernel's limit: %s", len(s), s)
	}
	back, ok := decodeAlias(s)
	if !ok || back.TaskID != a.TaskID || !slices.Equal(back.Addrs, a.Addrs) || back.ID != a.ID || back.MAC != a.MAC || !back.NoGateway || !back.Mesh {
		t.Errorf("decoded as %+v", back)
	}
	a.NoGateway = false
	if s, err = encodeAlias(a); err != nil || len(s) > 255 {
		t.Errorf("with a gateway: %d bytes, %v", len(s), err)
	}
	if back, _ := decodeAlias(s); back.NoGateway || !back.Mesh {
		t.Errorf("with a gateway, decoded as %+v", back)
	}
	a.MAC = MACFor(a.Addrs[0].Addr())
	if s, err = encodeAlias(a); err != nil || strings.Contains(s, `"m"`) {
		t.Errorf("a derived MAC is encoded: %s, %v", s, err)
	}
	if back, _ := decodeAlias(s); back.MAC != a.MAC {
		t.Errorf("MAC decoded as %s", back.MAC)
	}
	// Aliases in the format of the first version must still decode.
	if back, ok := decodeAlias(`mesh:{"i":"x","a":["10.0.1.2/24"],"m":"02:42:0a:00:01:99"}`); !ok || back.MAC != "02:42:0a:00:01:99" {
		t.Errorf("old alias: %+v", back)
	}
	for _, other := range []string{"", "eth0", "mesh:", "mesh:{}", `{"i":"x"}`} {
		if _, ok := decodeAlias(other); ok {
			t.Errorf("%q was decoded", other)
		}
	}
}

func TestAttachmentCheck(t *testing.T) {
	good := testPort(false).Attachment
	if err := good.check(); err != nil {
		t.Fatal(err)
	}
	for what, spoil := range map[string]func(*Attachment){
		"short ID":   func(a *Attachment) { a.ID = "x" },
		"no VNI":     func(a *Attachment) { a.VNI = 0 },
		"big VNI":    func(a *Attachment) { a.VNI = 1 << 24 },
		"no address": func(a *Attachment) { a.Addrs = nil },
		"no MAC":     func(a *Attachment) { a.MAC = "" },
		"long MAC":   func(a *Attachment) { a.MAC = "02:42:0a:00:01:02:03:04" },
	} {
		a := good
		spoil(&a)
		if a.check() == nil {
			t.Errorf("%s: accepted", what)
		}
	}
}
