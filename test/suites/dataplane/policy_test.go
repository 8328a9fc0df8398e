package dataplane

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/meshd/meshd/ipvs/lvs"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/policytest"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

var (
	policySeed  = flag.Uint64("policy.seed", 1, "the first seed of TestPolicy")
	policySeeds = flag.Uint64("policy.seeds", 4, "the number of random states for each setup of TestPolicy")
	policyAll   = flag.Bool("policy.all", long.Run(), "run TestPolicy with more combinations of drivers and transports")
)

func policySetups() []policySetup {
	const direct = "DATAPLANE_TEST_DIRECT=1"
	bridge, sockets, packets := "DATAPLANE_TEST_DRIVER=bridge", "DATAPLANE_TEST_MODE=socket", "DATAPLANE_TEST_MODE=packet"
	clsact, inside := "DATAPLANE_TEST_NOTCX=1", ""
	if lvs.Supported() == nil {
		inside = "DATAPLANE_TEST_IPVS=1"
	}
	setups := []policySetup{
		{name: "bridge", env: [2][]string{{bridge}, {bridge, inside}}},
		{name: "ebpf-direct", env: [2][]string{{sockets, direct}, {packets, clsact, direct}}, transport: overlay.TransportDirect},
		{name: "mixed-encrypted", env: [2][]string{{packets}, {bridge}}, encrypted: true},
	}
	if !*policyAll {
		return setups
	}
	return append(setups,
		policySetup{name: "bridge-encrypted", env: [2][]string{{bridge, inside}, {bridge}}, encrypted: true},
		policySetup{name: "ebpf-tunnel", env: [2][]string{{packets, inside}, {sockets, clsact}}},
		policySetup{name: "ebpf-encrypted", env: [2][]string{{sockets}, {packets}}, encrypted: true},
		policySetup{name: "mixed-tunnel", env: [2][]string{{bridge}, {sockets}}})
}

// The filters of both drivers treat real packets as policy.Decide says, and keep the other promises of policy.Filter.
func TestPolicy(t *testing.T) {
	t.Parallel()
	for i, setup := range policySetups() {
		t.Run(setup.name, func(t *testing.T) {
			l := newPolicyLab(t, setup)
			defer l.blame()
			trials := l.trials()
			l.run("first rule", l.testFirstRule)
			for seed := *policySeed; seed < *policySeed+*policySeeds && !t.Failed(); seed++ {
				l.run(fmt.Sprint("seed ", seed), func() { l.testRandom(rand.New(rand.NewPCG(seed, uint64(i))), trials) })
			}
			l.run("calls", func() { l.testCalls(uint64(i), trials) })
			l.run("responses", l.testResponses)
			l.run("stray packets", l.testStrayPackets)
			l.run("missing routes", l.testMissingRoutes)
			l.run("stale node", l.testStaleNode)
			l.run("end", l.testEnd)
			l.run("updates", l.testUpdates)
			l.run("detached stage", l.testDetachedStage)
			l.run("refused visitors", l.testRefusedVisitors)
			l.run("checksums of refusals", l.testRefusalChecksums)
			if *policyAll || !setup.encrypted { // restarts are slow, and the other setups have both drivers
				l.testRestart() // its daemons log to t
			}
			l.run("ranges", func() { l.testRanges(t) })
		})
	}
}

func (l *policyLab) run(name string, test func()) {
	parent := l.t
	defer func() { l.t = parent }()
	parent.Run(name, func(t *testing.T) {
		l.t = t
		test()
	})
}

// trial is a connection that works without a policy.
type trial struct {
	ns       string
	protocol policy.Protocol
	to       netip.AddrPort
	// views are those of its containers, the client's first.
	views []view
}

// view is a connection as a container of a node sees it, without the source port.
type view struct {
	node *node
	policy.Connection
}

func (c *task) view(vni uint32, p policy.Protocol, from netip.Addr, to netip.AddrPort, inbound bool) view {
	return view{c.node, policy.Connection{VNI: vni, Protocol: p, Source: netip.AddrPortFrom(from, 0), Destination: to, Inbound: inbound}}
}

// trials returns all trials, in groups that are equally likely: to tasks, to virtual IPs, outwards, from the node, and to published ports.
func (l *policyLab) trials() [][]trial {
	groups := make([][]trial, 5)
	for v := range 2 {
		eventually.True(l.t, "the nodes reach each other", func() bool { return pingConnected(l.tasks[0].ns, l.tasks[1].onUser()[v]) == nil })
		for _, p := range []policy.Protocol{policy.TCP, policy.UDP} {
			for _, port := range policyPorts {
				l.addTrials(groups, v, p, port)
			}
			groups[4] = append(groups[4], l.publishedTrials(v, p)...)
		}
		l.addTrials(groups, v, policy.ICMP, 0)
	}
	return groups
}

func (l *policyLab) addTrials(groups [][]trial, v int, p policy.Protocol, port uint16) {
	for i, c := range l.tasks {
		add := func(group int, vni uint32, from, addr netip.Addr) {
			to := netip.AddrPortFrom(addr, port)
			groups[group] = append(groups[group], trial{c.ns, p, to, []view{c.view(vni, p, from, to, false)}})
		}
		for _, peer := range slices.Concat(l.tasks[:i], l.tasks[i+1:]) {
			add(0, userVNI, c.onUser()[v], peer.onUser()[v])
		}
		if i >= policyBackends { // a connection of a task to itself may never leave it
			add(1, userVNI, c.onUser()[v], vips[v])
		}
		for _, to := range [][]netip.Addr{outside, elsewhere, gateways, l.nodes[0].addrs(), l.nodes[1].addrs()} {
			add(2, meshVNI, c.onMesh()[v], to[v])
		}
		to := netip.AddrPortFrom(c.onMesh()[v], port)
		groups[3] = append(groups[3], trial{c.node.ns, p, to, []view{c.view(meshVNI, p, gateways[v], to, true)}})
	}
}

// publishedTrials calls each published port to learn the address that its task sees.
func (l *policyLab) publishedTrials(v int, p policy.Protocol) (trials []trial) {
	for i, server := range l.tasks[:policyBackends] {
		for _, n := range l.nodes {
			to := netip.AddrPortFrom(n.addrs()[v], published+uint16(i))
			add := func(ns string, views ...view) {
				seen, err := attempt(ns, p, to)
				if err != nil {
					l.t.Fatalf("without a policy, from %s: %v", ns, err)
				}
				trials = append(trials, trial{ns, p, to, append(views, server.view(meshVNI, p, seen, netip.AddrPortFrom(server.onMesh()[v], taskPort), true))})
			}
			add(l.client)
			add(n.ns)
			for _, c := range l.tasks[2:4] {
				add(c.ns, c.view(meshVNI, p, c.onMesh()[v], to, false))
			}
		}
	}
	return trials
}

// randomize gives the tasks new identities and policies. So addresses change their workloads, too.
func (l *policyLab) randomize(r *rand.Rand) {
	workloads := []*policy.Workload{
		{ID: "1", Kind: policy.Service, Name: "web", Stack: "shop"}, {ID: "2", Kind: policy.Service, Name: "db", Stack: "shop"},
		{ID: "3", Kind: policy.Service, Name: "db", Stack: "shop"}, // its hook
		{ID: "4", Kind: policy.Service, Name: "shop", Stack: "web"}, {ID: "5", Kind: policy.Container, Name: "web"},
	}
	world := policytest.World{
		Rand: r, Addrs: slices.Concat(outside, outside, elsewhere, gateways, l.nodes[0].addrs(), l.tasks[2].onUser()),
		Ports: slices.Concat(policyPorts, policyPorts, []uint16{1, published, 65535}),
		Peers: []policy.Peer{
			{Kind: policy.Stack, Name: "shop"}, {Kind: policy.Stack, Name: "web"}, {Kind: policy.Service, Name: "gone"},
			{Kind: policy.Name, Name: "api.example.com"}, {Kind: policy.Name, Name: "*.example.com"},
		},
	}
	for _, w := range workloads {
		world.Peers = append(world.Peers, policy.Peer{Kind: w.Kind, Name: w.Name})
	}
	if l.gateway != nil {
		for _, name := range []string{"web", "web", "web", "db"} {
			world.Peers = append(world.Peers, policy.Peer{Kind: policy.Device, Name: name})
		}
	}
	for _, w := range workloads {
		w.Policy = world.Policy()
	}
	l.owners, l.restricted, l.names = slices.Repeat(workloads[:1], policyBackends), world.Restricted(), map[netip.Addr][]string{}
	for range l.tasks[policyBackends:] {
		l.owners = append(l.owners, policytest.Pick(r, workloads...))
	}
	for _, a := range slices.Concat(outside, elsewhere, l.nodes[1].addrs()) {
		l.names[a] = []string{policytest.Pick(r, "api.example.com", "www.example.com", "example.org")}
	}
}

// sighting is what the record needs of an event. It is the same for a virtual IP and for its backends.
type sighting struct {
	node, source, destination string
	protocol                  policy.Protocol
	port                      uint16
	inbound, refused          bool
}

// judge applies policy.Decide to a view, and reports whether it makes an event.
func (l *policyLab) judge(index *policy.Index, v view) (s sighting, recorded bool) {
	source, destination := index.Ends(v.Connection)
	destination.Names = l.names[destination.Addr]
	verdict := policy.Decide(source, destination, v.Protocol, v.Destination.Port(), l.restricted).Verdict()
	s = sighting{v.node.ns, source.Addr.String(), destination.Addr.String(), v.Protocol, v.Destination.Port(), v.Inbound, verdict == policy.Refused}
	if destination.Workload != nil {
		s.destination = destination.Workload.ID
	}
	audited := func(e policy.End) bool { return e.Workload != nil && e.Workload.Policy.Audit }
	return s, s.refused || audited(source) || audited(destination)
}

func (l *policyLab) testRandom(r *rand.Rand, groups [][]trial) {
	l.randomize(r)
	l.tryRandom(r, groups, 200)
}

// tryRandom enforces the policies, and checks the results and the events of some trials.
func (l *policyLab) tryRandom(r *rand.Rand, groups [][]trial, count int) {
	l.enforce(l.nodes...)
	defer l.describe()
	indexes, want := map[*node]*policy.Index{}, map[sighting]bool{}
	for _, n := range l.nodes {
		indexes[n] = policy.NewIndex(l.stateOf(n))
		l.takeEvents(n)
	}
	for range count {
		c, refused := policytest.Pick(r, policytest.Pick(r, groups...)...), false
		for _, v := range c.views {
			if s, recorded := l.judge(indexes[v.node], v); recorded && !refused {
				want[s], refused = true, s.refused
			}
		}
		l.expect(!refused, c.ns, c.protocol, c.to)
	}
	for _, n := range l.nodes {
		for _, e := range l.takeEvents(n) {
			s, recorded := l.judge(indexes[n], view{n, e.Connection})
			if !recorded || s.refused != e.Refused || e.Count == 0 || e.Source.Port() != 0 {
				l.t.Errorf("%s has the wrong event %+v", n.ns, e)
			}
			delete(want, s)
		}
	}
	for s := range want {
		l.t.Errorf("no event for %+v", s)
	}
}

// expect checks that a new connection works, or that it is refused at once.
func (l *policyLab) expect(allowed bool, ns string, p policy.Protocol, to netip.AddrPort) {
	l.t.Helper()
	if _, err := attempt(ns, p, to); allowed && err != nil || !allowed && !isRefusal(err) {
		l.t.Fatalf("%s from %s to %s: error %v, want allowed = %t", p, ns, to, err, allowed)
	}
}

// describe logs the policies if the test has failed.
func (l *policyLab) describe() {
	if !l.t.Failed() {
		return
	}
	l.t.Logf("restricted %v, names %v", l.restricted, l.names)
	for i, c := range l.tasks {
		l.t.Logf("%s (%s on %s): %+v", c.ns, c.user, c.node.ns, l.owners[i])
	}
}
