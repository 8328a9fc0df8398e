package tasknetwork

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/repairs"
)

var (
	seedFlag     = flag.Int("network.seed", 1, "the first scene")
	scenesFlag   = flag.Int("network.scenes", 0, "the number of scenes; by default one for each setting of the host, or 104 in the long run")
	patienceFlag = flag.Duration("network.patience", 20*time.Second, "how long to wait for what should work")
)

const (
	casesPerScene = 100
	// briefly is how long a case waits for a response that should not come.
	briefly = 400 * time.Millisecond
)

// world is a site with the subjects, and all that they talk to.
type world struct {
	*site
	subjects []subject
	// neighbour is another plain container.
	neighbour host
	upstream  *upstream
	scene     traits
	// relays has a lock for each published port from which containers call.
	relays [32]sync.Mutex

	mu sync.Mutex
	// differences has descriptions by kind of case, and counts the number of cases by how they have ended.
	differences map[string][]string
	counts      map[string]int
}

func newWorld(t *testing.T) *world {
	w := &world{site: newSite(t, 2), upstream: &upstream{}, differences: map[string][]string{}, counts: map[string]int{}}
	repairs.Provoke(t, w.Name()) // scenes insert rules before those of meshd
	w.subjects = w.startSubjects()
	w.save("neighbour/compose.yaml",
		`{services: {neighbour: {image: meshd/sample, command: [sleep, 24h]}}, networks: {default: {enable_ipv6: true}}}`)
	w.compose("-f", "neighbour/compose.yaml", "up", "--detach")
	w.neighbour = w.container(0, "com.docker.compose.service=neighbour")
	w.apply("[ $v = -6 ] || ip address add $nameserver/32 dev eth0", w.client)
	w.upstream.serve(t, w.client, w.labAddr(0, nameServer), "outside")
	for _, s := range w.subjects {
		w.upstream.serve(t, s.host, netip.IPv4Unspecified(), "behind the VPN")
	}
	return w
}

func TestLikeDocker(t *testing.T) {
	w, hosts, scenes := newWorld(t), hostSettings(), *scenesFlag
	if scenes == 0 {
		scenes = map[bool]int{false: 1, true: 8}[long.Run()] * len(hosts)
	}
	for seed := *seedFlag; seed < *seedFlag+scenes; seed++ {
		inside := containerSettings()
		inside = append(inside, inside[0]) // the numbers of both kinds have no common divisor, so all pairs occur
		w.play(seed, hosts[seed%len(hosts)], inside[seed%len(inside)])
	}
	for _, kind := range slices.Sorted(maps.Keys(w.differences)) {
		all := w.differences[kind]
		t.Errorf("%s: %d differences, such as:", kind, len(all))
		for _, d := range all[:min(len(all), 3)] {
			t.Log(d)
		}
	}
	for _, n := range w.infos { // meshd must not fight with itself
		said, _ := w.Said(n.Name, time.Time{})
		if made := strings.Count(strings.Join(said, "\n"), "repaired the overlay"); made > 4*scenes {
			t.Errorf("%s has made %d repairs: %s", n.Name, made, said[len(said)-1])
		}
	}
	t.Logf("%d cases, with each task: %v", scenes*(casesPerScene+1), w.counts)
	if w.counts["works"] < scenes*casesPerScene/2 {
		t.Error("want at least a quarter of the cases to work")
	}
}

// play runs the cases of one scene.
func (w *world) play(seed int, outside, inside setting) {
	var containers []host
	for _, s := range w.subjects {
		containers = append(containers, s.host)
	}
	name := fmt.Sprintf("seed %d, hosts with %s, containers with %s", seed, outside.name, inside.name)
	w.scene = outside.and(inside.traits)
	var callers []testCase
	if seed <= len(hostSettings()) { // a ban takes 15 seconds to reach them
		callers = w.knownCallers()
	}
	w.apply(outside.do, w.nodes...)
	w.apply(inside.do, containers...)
	w.settle(name, w.firstCalls())

	r := rand.New(rand.NewPCG(uint64(seed), 0))
	var group errgroup.Group
	group.SetLimit(16)
	for range casesPerScene {
		c := w.newCase(r)
		group.Go(func() error { w.note(name, c, w.compare(c)); return nil })
	}
	group.Wait()
	c := w.burst(r)
	w.note(name, c, w.compare(c))
	w.settle(name, callers)

	w.apply(inside.undo, containers...)
	w.apply(outside.undo, w.nodes...)
}

// knownCallers returns cases in which a client of UDP continues from the port from which it has called before the scene.
func (w *world) knownCallers() (all []testCase) {
	c := call{udp: true, size: 9}
	for _, addr := range w.nodes[0].addrs {
		conns := map[string]net.Conn{}
		for _, s := range w.subjects {
			conn, err := c.dial(w.client, newClientPort(), netip.AddrPortFrom(addr, s.base+onAll), briefly)
			labtest.Must(w.t, err)
			w.t.Cleanup(func() { conn.Close() })
			conns[s.name] = conn
			eventually.True(w.t, "a response of "+s.name, func() bool { return c.exchange(conn, briefly).failure == "" })
		}
		known := testCase{
			kind: "a UDP client that has called before", details: addr.String(), denied: w.scene.denies,
			run: func(s subject, patience time.Duration) outcome {
				return c.exchange(conns[s.name], min(patience, time.Second))
			},
		}
		if w.scene.sparesOpen {
			known.limit = openConnections
		}
		all = append(all, known)
	}
	return all
}

// firstCalls returns cases that show whether meshd has noticed a scene.
func (w *world) firstCalls() (cases []testCase) {
	for v6, addr := range w.nodes[0].addrs {
		if w.scene.further {
			addr = w.labAddr(v6, furtherAddr)
		}
		for _, from := range []host{w.client, w.nodes[0]} {
			calls := []call{{}, {udp: true}}
			if from != w.client { // only a long datagram takes the tunnel, and so passes the firewall of the other node
				calls = append(calls, call{udp: true, size: 4000})
			}
			for _, c := range calls {
				cases = append(cases, testCase{
					kind: "the first connection", details: fmt.Sprint(from.addrs[v6], " to ", addr, ", ", c),
					denied: w.scene.denies && from == w.client,
					run: func(s subject, patience time.Duration) outcome {
						return c.run(from, newClientPort(), netip.AddrPortFrom(addr, s.base+onAll), min(patience, time.Second))
					},
				})
			}
		}
		cases = append(cases, testCase{
			kind: "the first connection to the outside", details: w.client.addrs[v6].String(),
			run: func(s subject, patience time.Duration) outcome {
				return call{}.run(s.host, 0, netip.AddrPortFrom(w.client.addrs[v6], echoPort), min(patience, time.Second))
			},
		})
	}
	return cases
}

// settle repeats cases until they show no difference.
func (w *world) settle(scene string, cases []testCase) {
	var all sync.WaitGroup
	for _, c := range cases {
		all.Go(func() {
			var verdicts []verdict
			eventually.Within(*patienceFlag + 15*time.Second).Try(func() error {
				if verdicts = w.compare(c); slices.ContainsFunc(verdicts, verdict.differs) {
					return fmt.Errorf("%v", verdicts)
				}
				return nil
			})
			w.note(scene, c, slices.DeleteFunc(verdicts, func(v verdict) bool { return !v.differs() }))
		})
	}
	all.Wait()
}

// verdict says how a case has ended for a task. difference is empty if that is acceptable.
type verdict struct{ ending, difference string }

func (v verdict) differs() bool { return v.difference != "" }

// compare runs a case with the plain container, and then with the tasks.
func (w *world) compare(c testCase) (all []verdict) {
	want, sure := c.run(w.subjects[0], briefly), false
	for _, s := range w.subjects[1:] {
		patience := *patienceFlag
		if want.failure == silent || c.limit != "" {
			patience = briefly
		}
		got := outcome{failure: silent}
		if c.learnsMTU {
			got = c.run(s, briefly)
		}
		if got.failure == silent {
			got = c.run(s, patience)
		}
		if got.hidden && !want.hidden { // by chance, its source port may just have reached the same socket through another published port
			got = c.run(s, patience)
		}
		if want.failure == silent && !sure && w.judge(c, want, got) == "" { // the machine may have been busy
			want, sure = c.run(w.subjects[0], *patienceFlag), true
		}
		v := verdict{ending: w.judge(c, want, got)}
		if v.ending == "" {
			v = verdict{"differs", fmt.Sprintf("plain: %+v, %s: %+v", want, s.name, got)}
		}
		all = append(all, v)
	}
	return all
}

// judge returns why an outcome is acceptable, or "" if it is not.
func (w *world) judge(c testCase, want, got outcome) string {
	works, should := got.failure == "", want.failure == ""
	switch {
	case works && should && got.seen == want.seen && (want.hidden || !got.hidden):
		return "works"
	case !works && !should && (want.failure != refused || got.failure != silent):
		return "fails with both"
	case works && !should && !c.denied, works && c.ahead != "":
		return "works better"
	case c.limit != "":
		return "is in the table"
	}
	return ""
}

func (w *world) note(scene string, c testCase, verdicts []verdict) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range verdicts {
		if w.counts[v.ending]++; v.differs() {
			w.differences[c.kind] = append(w.differences[c.kind], fmt.Sprintf("%s; %s; %s", v.difference, c.details, scene))
		}
	}
}
