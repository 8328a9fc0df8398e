package e2e

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/test/support/labname"
)

var (
	sitesSeed  = flag.Int("e2e.sites.seed", 1, "the first seed of TestSites")
	sitesSeeds = flag.Int("e2e.sites.seeds", 1, "the number of its seeds")
)

// generateSites returns a public manager, and four workers at further sites.
func generateSites(r *rand.Rand) []*site {
	sites := []*site{{kind: noRouter, nodes: []string{"node1"}}}
	for node := 2; node <= 5; node++ {
		name, last := fmt.Sprint("node", node), sites[len(sites)-1]
		if last.isHome() && r.IntN(3) == 0 {
			last.nodes = append(last.nodes, name)
			continue
		}
		s := &site{name: fmt.Sprint("site", node), nodes: []string{name}}
		s.kind = []routerKind{noRouter, oneToOne, oneToOne, drops, drops, rejects}[r.IntN(6)]
		if s.kind != noRouter {
			s.randomPorts, s.pppoe, s.far = s.isHome() && r.IntN(3) == 0, r.IntN(2) == 0, r.IntN(3) == 0
		}
		sites = append(sites, s)
	}
	return sites
}

// TestSites joins generated sites with the printed line, and then changes addresses and keys, and cuts the power.
func TestSites(t *testing.T) {
	requireMachine(t)
	for seed := *sitesSeed; seed < *sitesSeed+*sitesSeeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(uint64(seed), 0))
			sites := generateSites(r)
			t.Log(sites)
			w := newInternet(prepare(t, labname.Of(fmt.Sprint("e2es", seed))), sites)
			tap := w.wiretap()
			w.joinAll()
			w.deploy()
			w.awaitMesh()
			w.refusesForgeries()
			for range 2 {
				w.disturb(r)
				w.awaitMesh()
			}
			if all, readable := tap.all.Load(), tap.readable.Load(); readable > 0 || all < 100 {
				t.Errorf("%d of %d frames on the internet are readable", readable, all)
			}
		})
	}
}

func (w *internet) joinAll() {
	printed := w.mustMeshctl("node1", "swarm", "init")
	_, line, _ := strings.Cut(printed, "swarm join --token")
	line, _, _ = strings.Cut(line, "\n")
	for _, s := range w.sites[1:] {
		for _, node := range s.nodes {
			w.mustMeshctl(node, append([]string{"swarm", "join", "--token"}, strings.Fields(line)...)...)
		}
	}
}

func (w *internet) mustMeshctl(node string, args ...string) string {
	w.t.Helper()
	r := w.meshctl(node, args...)
	w.check(failure(r))
	return r.out
}

func (w *internet) allNodes() (nodes []string) {
	for _, s := range w.sites {
		nodes = append(nodes, s.nodes...)
	}
	return nodes
}

func (w *internet) siteOf(node string) *site {
	return w.sites[slices.IndexFunc(w.sites, func(s *site) bool { return slices.Contains(s.nodes, node) })]
}

func (w *internet) deploy() {
	w.mustDocker("node1", "network", "create", "--driver", "overlay", "front")
	w.create("web", "--mode", "global", "--network", "front", "--publish", "8080:8080", image)
	w.running("node1", "web", len(w.allNodes()))
}

// mayFail reports whether two nodes need not find each other: a router with random ports gives each destination another one.
func (w *internet) mayFail(a, b string) bool {
	x, y := w.siteOf(a), w.siteOf(b)
	return x != y && x.isHome() && y.isHome() && (x.randomPorts || y.randomPorts)
}

// awaitMesh waits until all tasks reach each other, or one problem says why not. Load balancers must then use only those that they reach.
func (w *internet) awaitMesh() {
	w.t.Helper()
	w.within(4*time.Minute, "all nodes reach each other, or a problem says why not", func() error {
		tasks := w.tasks("node1", "web")
		if len(tasks) != len(w.allNodes()) {
			return fmt.Errorf("the tasks are %v", tasks)
		}
		apart, err := w.callAll(tasks)
		if err != nil {
			return err
		}
		var open []string
		for _, p := range w.openProblems() {
			open = append(open, p.Cause)
		}
		if apart != (len(open) > 0) || slices.ContainsFunc(open, func(cause string) bool { return !strings.Contains(cause, "behind routers") }) {
			return fmt.Errorf("some nodes are apart: %t, and the problems are %q", apart, open)
		}
		for found := range strings.Lines(w.problems()) {
			if !apart || !strings.Contains(found, "behind routers") {
				return fmt.Errorf("the doctor finds %s", found)
			}
		}
		return nil
	})
}

// callAll makes calls from each task and node. apart says that some tasks do not reach each other, and need not.
func (w *internet) callAll(tasks []task) (apart bool, err error) {
	addrs := map[task]string{}
	for _, tk := range tasks {
		r := w.docker(tk.Node, "inspect", "--format", `{{(index .NetworkSettings.Networks "front").IPAddress}}`, tk.Name+"."+tk.ID)
		if r.code != 0 {
			return false, failure(r)
		}
		addrs[tk] = r.out
	}
	var mu sync.Mutex
	var calls sync.WaitGroup
	call := func(what string, mayFail bool, run func() result) {
		calls.Go(func() {
			r := run()
			mu.Lock()
			defer mu.Unlock()
			if r.code != 0 && !mayFail {
				err = errors.Join(err, fmt.Errorf("%s: %s", what, r.err))
			}
			apart = apart || r.code != 0
		})
	}
	get := func(host string) []string {
		return []string{"get", "-n", "10", "-timeout", "5s", "http://" + host + ":8080/?" + marker}
	}
	for _, from := range tasks {
		call(from.Node+" to the virtual IP", false, func() result { return w.in(from, append([]string{"sample"}, get("web")...)...) })
		call(from.Node+" to the published port", false, func() result {
			return w.on(from.Node, append([]string{w.bin + "/sample"}, get("127.0.0.1")...)...)
		})
		for _, to := range tasks {
			call(from.Node+" to "+to.Node, w.mayFail(from.Node, to.Node), func() result {
				return w.in(from, "sample", "transfer", "-bytes", "20000", "-timeout", "5s", "http://"+addrs[to]+":8080")
			})
		}
	}
	calls.Wait()
	return apart, err
}

// refusesForgeries sends to each node that can be called, with all addresses by which it knows another one.
func (w *internet) refusesForgeries() {
	from, id := w.taskOf("web", "node1"), func(node string) string { return w.mustDocker(node, "info", "--format", "{{.Swarm.NodeID}}") }
	sources := []netip.Addr{netip.MustParseAddr(w.address("node1")), wellknown.InsideAddr(id("node1"))}
	for _, s := range w.sites[1:] {
		at := s.public
		if s.kind == noRouter {
			at = netip.MustParseAddr(w.address(s.nodes[0]))
		}
		if !s.isHome() && w.forgeryArrives(from, w.taskOf("web", s.nodes[0]), at, sources...) {
			w.t.Errorf("a forged packet has reached the task on %s", s.nodes[0])
		}
	}
}

func (w *internet) disturb(r *rand.Rand) {
	s := w.sites[r.IntN(len(w.sites))]
	switch node, kind := s.nodes[r.IntN(len(s.nodes))], r.IntN(5); {
	case kind < 2 && s.kind != noRouter:
		w.t.Log("a new address for ", s)
		w.readdress(s)
	case kind == 4:
		w.t.Log("new keys")
		w.eventually("keys rotate", w.changeKeys)
	default:
		w.t.Log("a power cut of ", node)
		w.cutPower(s, node)
	}
}

// TestTrustedSubnets switches two nodes between plain text and encryption while connections are open. The first phase also shows that the
// wiretap and the forgeries of TestSites work.
func TestTrustedSubnets(t *testing.T) {
	requireMachine(t)
	w := newInternet(prepare(t, labname.Of("e2etrust")), []*site{
		{kind: noRouter, nodes: []string{"node1"}}, {kind: noRouter, nodes: []string{"node2"}},
	})
	first, second := netip.MustParseAddr(w.address("node1")), netip.MustParseAddr(w.address("node2"))
	subnet, tap := netip.PrefixFrom(first, 24).Masked().String(), w.wiretap()
	w.refused(w.meshctl("node1", "swarm", "init", "--trusted-subnets", first.String()+"/24"), "did you mean "+subnet)
	w.mustMeshctl("node1", "swarm", "init", "--trusted-subnets", subnet)
	w.mustMeshctl("node2", "swarm", "join", "--token", w.mustDocker("node1", "swarm", "join-token", "-q", "worker"), first.String())
	w.deploy()
	near, far := w.taskOf("web", "node1"), w.taskOf("web", "node2")
	expect := func(what string, plain bool) {
		w.eventually(what, func() error {
			before := tap.readable.Load()
			_, err := w.callAll([]task{near, far})
			if read, forged := tap.readable.Load() > before, w.forgeryArrives(near, far, second, first); read != plain || forged != plain {
				return fmt.Errorf("readable %t, forged %t", read, forged)
			}
			return err
		})
	}
	expect("the nodes do not encrypt", true)
	if strings.Contains(w.on("node1", "ip", "link").out, "mesh-wg") {
		t.Error("trusted nodes have a WireGuard device")
	}

	k := w.call()
	k.start(patient(w.calling(near, w.addrOn(far, "front"))))
	k.hold()
	k.start(patient(w.calling(far, w.addrOn(near, "front"))))
	k.callFor(time.Second)
	began := time.Now()
	w.shut("node2", "udp", "51820-51821")
	w.mustMeshctl("node1", "swarm", "update", "--trusted-subnets", "none")
	w.doctorSays("is not encrypted yet", "open UDP port 51820")
	w.reopen("node2")
	expect("the nodes encrypt", false)
	w.mustMeshctl("node1", "swarm", "update", "--trusted-subnets", subnet)
	expect("the nodes do not encrypt any more", true)
	w.eventually("the WireGuard device is gone", func() error { return failure(w.on("node1", "sh", "-c", "! ip link | grep mesh-wg")) })
	w.mustMeshctl("node1", "swarm", "update", "--trusted-subnets", "none")
	expect("the nodes encrypt again", false)
	k.none(began)

	w.shut("node2", "udp", "51820-51821")
	w.replace("node2", w.bin+"/meshd")
	before := tap.readable.Load()
	w.in(far, "sample", "get", "-timeout", "2s", "http://"+w.addrOn(near, "front")+":8080/?"+marker)
	if tap.readable.Load() > before {
		t.Error("a restarted node falls back to plain text")
	}
	w.reopen("node2")

	w.create("vpn", "--publish", "51820:9000/udp", image) // as wg-easy
	w.eventually("a service has the port of WireGuard", func() error { return failure(w.outside("sample", "udp", second.String()+":51820")) })
	expect("the nodes encrypt on other ports", false)

	w.mustMeshctl("node1", "swarm", "update", "--trusted-subnets", subnet)
	expect("the nodes are trusted again", true)
	w.mustMeshctl("node1", "network", "encrypt", "front")
	w.eventually("the running network is encrypted", func() error {
		before := tap.readable.Load()
		r := w.in(far, "sample", "get", "-timeout", "2s", "http://"+w.addrOn(near, "front")+":8080/?"+marker)
		if tap.readable.Load() > before {
			return errors.New("a request is readable")
		}
		return failure(r)
	})
}

// TestManagersBehindNAT joins managers behind 1:1 NAT and behind a home router, and a worker whose WireGuard packets are dropped.
func TestManagersBehindNAT(t *testing.T) {
	requireMachine(t)
	cloud := &site{name: "cloud", kind: oneToOne, nodes: []string{"node2"}}
	home := &site{name: "home", kind: rejects, nodes: []string{"node3"}}
	w := newInternet(prepare(t, labname.Of("e2enat")), []*site{
		{kind: noRouter, nodes: []string{"node1"}}, cloud, home, {kind: noRouter, nodes: []string{"node4"}},
	})
	w.mustMeshctl("node1", "swarm", "init")
	if r := w.on("node1", "ip", "link"); strings.Contains(r.out, "mesh-wg") {
		t.Errorf("a single node has a WireGuard device: %v", r)
	}
	join := func(node, role string) result {
		return w.meshctl(node, "swarm", "join", "--token", w.mustDocker("node1", "swarm", "join-token", "-q", role), w.address("node1"))
	}
	w.refused(join("node3", "manager"), "nor at its public address "+home.public.String())
	if nodes := w.mustDocker("node1", "node", "ls"); strings.Contains(nodes, "node3") {
		t.Errorf("a refused node is listed: %s", nodes)
	}
	w.check(errors.Join(failure(join("node2", "manager")), failure(join("node4", "manager"))))

	w.shell("home", "nft 'table ip strict { chain out { type filter hook forward priority 0; udp dport 51820 drop; }; }'")
	if r := join("node3", "worker"); r.code != 0 || !strings.Contains(r.err, "open the UDP ports 51820") {
		t.Errorf("want a warning about WireGuard's ports: %v", r)
	}
	w.refused(w.docker("node1", "node", "promote", "node3"), "it is behind NAT")
	w.mustDocker("node1", "network", "create", "--driver", "overlay", "front")
	w.create("web", "--mode", "global", "--network", "front", "--publish", "8080:8080", image)
	w.running("node1", "web", 3)
	w.doctorSays("no WireGuard session with node3")
	if slices.ContainsFunc(w.tasks("node1", "web"), func(tk task) bool { return tk.Node == "node3" }) {
		t.Error("a node without a path has a task")
	}
	w.shell("home", "nft delete table ip strict")

	w.readdress(cloud)
	w.eventually("raft has the new public address", func() error {
		r := w.docker("node1", "node", "inspect", "--format", "{{.ManagerStatus}}", "node2")
		if !strings.Contains(r.out, " reachable "+cloud.public.String()) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	w.awaitMesh()
}

// TestNarrowLinksWithoutIPv6 encrypts between machines that have an MTU of 1280, and IPv6 turned off.
func TestNarrowLinksWithoutIPv6(t *testing.T) {
	requireMachine(t)
	nodes := []string{"node1", "node2"}
	w := newInternet(prepare(t, labname.Of("e2enarrow")), []*site{{kind: noRouter, nodes: nodes[:1]}, {kind: noRouter, nodes: nodes[1:]}})
	for _, node := range nodes {
		w.shell(node, "sysctl -qw net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1; ip link set eth0 mtu 1280")
		w.shell("hub", "ip link set %s mtu 1280", node)
	}
	w.shell("client", "ip link set eth0 mtu 1280")
	tap := w.wiretap()
	w.joinAll()
	w.deploy()
	w.awaitMesh()

	near := w.taskOf("web", "node1")
	floating, routed := netip.MustParseAddr(w.address("node1")).As4(), netip.MustParseAddr(w.addrOn(near, "front")).As4()
	floating[3], routed[3] = 150, 200
	entry, second := netip.AddrFrom4(floating).String(), netip.AddrFrom4(routed).String()
	w.mustMeshctl("node1", "address", "create", entry)
	w.mustMeshctl("node1", "address", "move", entry, "--to", "node1")
	w.create("far", "--constraint", "node.hostname==node2", "--network", "front", "--publish", "8081:8080",
		"--label", "mesh.ingress=dsr", "--label", "mesh.ranges="+second, image)
	w.running("node1", "far", 1)
	far := w.taskOf("far", "node2")
	pid := fmt.Sprint(w.firstProcess("node2", far.Name+"."+far.ID))
	w.check(failure(w.on("node2", "nsenter", "--net", "--target", pid, "ip", "address", "add", second+"/32", "dev", "lo")))
	transfer := []string{"sample", "transfer", "-bytes", "200000", "-timeout", "5s"}
	w.eventually("direct server return at a floating IP", func() error {
		return failure(w.outside(append(transfer, "http://"+entry+":8081")...))
	})
	w.eventually("a routed range", func() error { return failure(w.in(near, append(transfer, "http://"+second+":8080")...)) })
	w.check(failure(w.in(near, "sample", "get", "http://"+second+":8080/?"+marker)))
	if readable := tap.readable.Load(); readable > 0 {
		t.Errorf("%d frames are readable", readable)
	}
}
