package identity

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func node(id, hostname, addr string, state swarm.NodeState) *store.Node {
	n := &store.Node{DataAddr: netip.MustParseAddr(addr), Keys: []store.EncryptionKey{{Key: []byte("key of " + id)}}}
	n.ID, n.Description.Hostname, n.Status.State, n.Status.Addr = id, hostname, state, addr
	return n
}

func TestHostnames(t *testing.T) {
	db := node("db", "db1", "192.0.2.1", swarm.NodeStateReady)
	dead := node("dead", "old1", "192.0.2.2", swarm.NodeStateDown)
	twin1, twin2 := node("twin1", "twin", "192.0.2.3", swarm.NodeStateReady), node("twin2", "twin", "192.0.2.4", swarm.NodeStateReady)
	self := node("self", "w1", "192.0.2.9", swarm.NodeStateReady)
	host := node("host", "host1", "192.0.2.5", swarm.NodeStateReady)
	host.AddrConfirmed = true
	nodes := []*store.Node{db, dead, host, self, twin1, twin2}
	for name, c := range map[string]struct {
		self  *store.Node
		claim Report
		taken bool
	}{
		"its own":                             {self, Report{Hostname: "w1"}, false},
		"a new name":                          {self, Report{Hostname: "w2"}, false},
		"another node's":                      {self, Report{Hostname: "db1"}, true},
		"in upper case":                       {self, Report{Hostname: "DB1"}, true},
		"a dead node's":                       {self, Report{Hostname: "old1"}, true},
		"joins with the name of a dead node":  {self, Report{Hostname: "old1", Joining: true}, false},
		"joins with the name of another node": {self, Report{Hostname: "db1", Joining: true}, true},
		"left and joined at once":             {self, Report{Hostname: "db1", From: netip.MustParseAddr("192.0.2.1")}, false},
		"from a container on another node":    {self, Report{Hostname: "host1", From: netip.MustParseAddr("192.0.2.5")}, true},
		"connects from its own address":       {self, Report{Hostname: "db1", From: netip.MustParseAddr("192.0.2.9")}, true},
		"shared with another before":          {twin1, Report{Hostname: "twin"}, false},
		"shared with another before2":         {twin2, Report{Hostname: "twin"}, false},
	} {
		d := Decide(nodes, c.self, c.claim)
		n := &store.Node{}
		n.Description.Hostname = d.Hostname
		if n.HostnameTaken() != c.taken || n.Hostname() != c.claim.Hostname || strings.HasPrefix(d.Conflict, conflictPrefix) != c.taken {
			t.Errorf("%s: %q, %q", name, d.Hostname, d.Conflict)
		}
	}
}

func TestDataAddresses(t *testing.T) {
	at := netip.MustParseAddr
	db, dead := node("db", "db1", "192.0.2.1", swarm.NodeStateReady), node("dead", "old1", "192.0.2.2", swarm.NodeStateDown)
	self := node("self", "w1", "192.0.2.9", swarm.NodeStateReady)
	six, local := node("six", "six", "2001:db8::6", swarm.NodeStateReady), node("local", "local", "fe80::7%eth0", swarm.NodeStateReady)
	nodes := []*store.Node{db, dead, self, six, local}
	for name, c := range map[string]struct {
		claim     Report
		want      string
		displaced int
	}{
		"its own":                      {Report{DataAddr: at("192.0.2.9")}, "192.0.2.9", 0},
		"moved":                        {Report{DataAddr: at("192.0.2.10")}, "192.0.2.10", 0},
		"another node's":               {Report{DataAddr: at("192.0.2.1")}, "192.0.2.9", 0},
		"another node's, mapped":       {Report{DataAddr: at("::ffff:192.0.2.1")}, "192.0.2.9", 0},
		"another node's, with a zone":  {Report{DataAddr: at("2001:db8::6%eth0")}, "192.0.2.9", 0},
		"another node's, local":        {Report{DataAddr: at("fe80::7%eth1")}, "192.0.2.9", 0},
		"another node's, from its own": {Report{DataAddr: at("192.0.2.1"), From: at("192.0.2.9")}, "192.0.2.9", 0},
		"moved to where another was":   {Report{DataAddr: at("192.0.2.1"), From: at("192.0.2.1")}, "192.0.2.1", 1},
		"a dead node's":                {Report{DataAddr: at("192.0.2.2")}, "192.0.2.2", 0},
	} {
		d := Decide(nodes, self, c.claim)
		if d.DataAddr != at(c.want) || len(d.Displaced) != c.displaced || (d.Conflict != "") != (d.DataAddr != c.claim.DataAddr) {
			t.Errorf("%s: %+v", name, d)
		}
	}
	if d := Decide(nodes, self, Report{Keys: append(self.Keys, db.Keys...)}); len(d.Keys) != 1 || !strings.Contains(d.Conflict, "node db") {
		t.Errorf("another node's key: %+v", d)
	}
	if d := Decide(nodes, self, Report{Keys: dead.Keys, From: at("192.0.2.9")}); len(d.Keys) != 0 {
		t.Errorf("the key of a node that is down: %+v", d)
	}
	if d := Decide(nodes, self, Report{Keys: dead.Keys, From: dead.DataAddr, DataAddr: dead.DataAddr}); len(d.Keys) != 1 {
		t.Errorf("the same machine with another node ID: %+v", d)
	}

	joining := node("new", "db1", "192.0.2.1", swarm.NodeStateUnknown)
	if Join(nodes, joining); joining.DataAddr.IsValid() || !joining.HostnameTaken() {
		t.Errorf("joined as %s at %s", joining.Description.Hostname, joining.DataAddr)
	}
	// After a reboot, a node gets its address back, even if another node had it in the meantime.
	other := node("other", "w2", "192.0.2.2", swarm.NodeStateReady)
	if d := Decide(append(nodes, other), dead, Report{DataAddr: dead.DataAddr}); d.DataAddr != dead.DataAddr || len(d.Displaced) != 1 {
		t.Errorf("after a reboot: %+v", d)
	}
}

// Containers on a machine, and machines behind the same NAT, connect from the machine's address. They must not
// cut its node off.
func TestNodesFromTheSameAddress(t *testing.T) {
	addr := netip.MustParseAddr("192.0.2.1")
	here := Report{DataAddr: addr, From: addr}
	a, b := node("a", "a", "192.0.2.8", swarm.NodeStateReady), node("b", "b", "192.0.2.9", swarm.NodeStateReady)
	nodes := []*store.Node{a, b}
	describe := func(n *store.Node, c Report) Decision {
		d := Decide(nodes, n, c)
		n.DataAddr, n.AddrConfirmed = d.DataAddr, d.Confirmed
		for _, o := range d.Displaced {
			*o = *Displace(o, n.ID)
		}
		return d
	}
	describe(a, here)
	if d := describe(b, here); d.Conflict == "" || a.DataAddr != addr {
		t.Fatalf("another node got the address: %+v", d)
	}
	a.Status.State = swarm.NodeStateDown
	if d := describe(b, here); d.Conflict != "" {
		t.Fatalf("the address of a node that is down: %s", d.Conflict)
	}
	a.Status.State = swarm.NodeStateReady
	if d := describe(b, here); d.Conflict == "" || a.DataAddr != addr { // b reports before the returning node does
		t.Fatalf("another node kept the address: %+v", d)
	}
	if d := describe(a, here); d.Conflict != "" || a.DataAddr != addr || b.DataAddr.IsValid() {
		t.Fatalf("the node did not get its address back: %+v", d)
	}
	if d := describe(b, here); d.Conflict == "" || a.DataAddr != addr {
		t.Fatalf("another node got the address again: %+v", d)
	}

	// Two machines that have exchanged their addresses.
	other := netip.MustParseAddr("192.0.2.2")
	describe(b, Report{DataAddr: other, From: other})
	describe(a, Report{DataAddr: other, From: other})
	describe(b, here)
	describe(a, Report{DataAddr: other, From: other})
	if a.DataAddr != other || b.DataAddr != addr {
		t.Errorf("after the exchange, a is at %s and b at %s", a.DataAddr, b.DataAddr)
	}
}

// A returning node gets its keys back, as it does its address. All nodes know these keys, so another node may have claimed them.
func TestKeysOfNodesFromTheSameAddress(t *testing.T) {
	a, b := node("a", "a", "192.0.2.1", swarm.NodeStateDown), node("b", "b", "192.0.2.9", swarm.NodeStateReady)
	nodes, addr, keys := []*store.Node{a, b}, a.DataAddr, a.Keys
	if d := Decide(nodes, b, Report{DataAddr: b.DataAddr, From: addr, Keys: keys}); len(d.Keys) > 0 {
		t.Error("a node with another data address got the key of a node that is down")
	}
	d := Decide(nodes, b, Report{DataAddr: addr, From: addr, Keys: keys})
	if b.DataAddr, b.Keys = d.DataAddr, d.Keys; len(d.Keys) != 1 {
		t.Fatal("the same machine did not get its key:", d.Conflict)
	}
	a.Status.State = swarm.NodeStateReady
	for range 2 { // in this session, and in the next one
		d := Decide(nodes, a, Report{DataAddr: addr, From: addr, Keys: keys})
		if a.Keys = d.Keys; len(d.Keys) != 1 {
			t.Fatal("the node that is back did not get its key:", d.Conflict)
		}
		for _, o := range d.Displaced {
			*o = *Displace(o, a.ID)
		}
	}
}

func TestDataAddr(t *testing.T) {
	for text, want := range map[string]string{
		"192.0.2.1": "192.0.2.1", "::ffff:192.0.2.1": "192.0.2.1", "2001:db8::1%eth0": "2001:db8::1", "fe80::1%eth0": "fe80::1%eth0",
	} {
		if got := DataAddr(netip.MustParseAddr(text)); got.String() != want {
			t.Errorf("%s is stored as %s, want %s", text, got, want)
		}
	}
	if DataAddr(netip.Addr{}).IsValid() {
		t.Error("an invalid address became valid")
	}
}

// If two nodes claim a hostname or an address at the same time, exactly one of them must keep
// it.
func TestSettle(t *testing.T) {
	for _, together := range []bool{false, true} {
		s, p := storetest.New()
		settle := func(id string, p store.Proposer) {
			storetest.Do(t, s, p, func(tx *store.Tx) {
				Settle(tx, id, Report{Hostname: "web", DataAddr: netip.MustParseAddr("192.0.2.1"), Joining: true})
			})
		}
		storetest.Create(t, s, p, node("a", "web", "192.0.2.1", swarm.NodeStateUnknown))
		if !together {
			settle("a", p)
		}
		storetest.Create(t, s, p, node("b", "web", "192.0.2.1", swarm.NodeStateUnknown))
		settle("b", storetest.Interrupted(p, func() {
			if together {
				settle("a", p)
			}
		}))

		var a, b *store.Node
		var before, after uint64
		s.View(func(v *store.View) { a, b, before = v.Node("a"), v.Node("b"), v.Index() })
		if a.HostnameTaken() == b.HostnameTaken() || a.HostnameTaken() != together {
			t.Errorf("together %v: hostnames %q and %q", together, a.Description.Hostname, b.Description.Hostname)
		}
		if a.DataAddr.IsValid() == b.DataAddr.IsValid() {
			t.Errorf("together %v: addresses %s and %s", together, a.DataAddr, b.DataAddr)
		}
		settle("a", p)
		settle("b", p)
		if s.View(func(v *store.View) { after = v.Index() }); after != before {
			t.Error("Settle changed the nodes again")
		}
	}
}

func TestKeyOfNodeBehindNATCannotBeTaken(t *testing.T) {
	home, thief := node("home", "home", "192.168.1.10", swarm.NodeStateReady), node("thief", "thief", "192.0.2.9", swarm.NodeStateReady)
	home.NAT = protocol.NATOutbound
	if d := Decide([]*store.Node{home, thief}, thief, Report{DataAddr: home.DataAddr, Keys: home.Keys}); len(d.Keys) > 0 {
		t.Errorf("two nodes have the same key: %+v", d)
	}
}
