package e2e

import (
	"flag"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/probe"
)

var (
	entryFaults = flag.Bool("e2e.entry-faults", false, "run all steps of TestEntry, and check its pauses; this needs an idle machine")
	entryBridge = flag.String("e2e.entry-bridge", "", "nodes of TestEntry with the driver bridge, separated by commas")
)

// entryDrill has three managers behind a floating address. The service web answers there on published ports and by host name.
type entryDrill struct {
	*cluster
	addr string
	all  []string
}

// TestEntry calls one address through the events in the life of its nodes.
func TestEntry(t *testing.T) {
	requireMachine(t)
	d := upEntry(t)
	for _, step := range []struct {
		name  string
		quick bool
		run   func(entryDrill)
	}{
		{"move", true, entryDrill.move},
		{"power cut of the leader", true, entryDrill.cutLeader},
		{"drain", false, entryDrill.drain},
		{"reboots", false, entryDrill.reboots},
		{"lost link", false, entryDrill.loseLink},
		{"partitions", false, entryDrill.partitions},
		{"no quorum", false, entryDrill.cutTwo},
		{"upgrade of every node", false, entryDrill.upgrade},
	} {
		if (step.quick || *entryFaults) && !t.Run(step.name, func(t *testing.T) { step.run(entryDrill{d.sub(t), d.addr, d.all}) }) {
			return
		}
	}
}

func upEntry(t *testing.T) entryDrill {
	c := prepare(t, labname.Of("e2eentry"))
	flags, nodes := c.wrap(lab.Meshd), []string{"node1", "node2", "node3"}
	for _, node := range nodes {
		flags(node, "--prefer-offline-images")
		if strings.Contains(*entryBridge, node) {
			flags(node, "--prefer-offline-images --datapath=bridge")
		}
	}
	c.up("--nodes", "3", "--managers", "3")
	c.loadSample()
	d := entryDrill{c, netip.MustParseAddr(c.address("node3")).Next().String(), nodes}
	c.mustDocker("node1", "service", "create", "-d", "--no-resolve-image", "--name", "web", "--mode", "global", "--publish", "8080:8080",
		"--publish", "9000:9000/udp", "--label", "mesh.http.host="+d.addr, "--label", "mesh.http.port=8080", "--label", "mesh.http.tls=off", image)
	d.ctl("address", "create", d.addr)
	return d
}

func (d entryDrill) ctl(args ...string) {
	d.t.Helper()
	if r := d.meshctl("node1", args...); r.code != 0 {
		d.t.Fatalf("meshctl %v: %v", args, r)
	}
}

func (d entryDrill) machines(command string, args ...string) {
	d.t.Helper()
	d.must(append([]string{"meshctl", "lab", command, "--name", d.name}, args...)...)
}

func (d entryDrill) besides(node string) []string {
	return slices.DeleteFunc(slices.Clone(d.all), func(n string) bool { return n == node })
}

// holder waits until the cluster is whole, and returns the node that has the address according to both the managers and its kernel.
func (d entryDrill) holder() (node string) {
	d.t.Helper()
	d.eventually("all nodes are ready, and one has the address", func() error {
		r := d.meshctl("node1", "address", "ls", "--format", "{{.Node}}")
		if node = r.out; !slices.Contains(d.all, node) || !d.has(node) {
			return fmt.Errorf("address ls: %v", r)
		}
		return readyNodes(d.cluster, "node1", len(d.all))
	})
	d.running("node1", "web", len(d.all))
	return node
}

func (d entryDrill) has(node string) bool {
	return d.on(node, "ip", "address", "show", "dev", "eth0", "to", d.addr).out != ""
}

func (d entryDrill) moveTo(node string) {
	d.t.Helper()
	if d.holder() != node {
		d.ctl("address", "move", d.addr, "--to", node)
	}
}

func (d entryDrill) client(scheme, rest string, timeout time.Duration) probe.Spec {
	return probe.Spec{Node: lab.Client, Sample: filepath.Join(d.bin, "sample"), Target: scheme + "://" + d.addr + rest, Every: 50 * time.Millisecond, Timeout: timeout}
}

// lossless fails the test if a request fails during an event. If the tasks stay, their TCP connections must survive too.
func (d entryDrill) lossless(tasksStay bool, event func()) {
	d.t.Helper()
	defer d.watchLink()()
	k := d.call()
	k.start(d.client("http", ":8080/", 20*time.Second))
	k.start(d.client("http", ":80/", 20*time.Second))
	k.start(d.client("h2c", ":80/", 20*time.Second))
	k.callFor(time.Second)
	from := k.calm(time.Second)
	if tasksStay {
		held := d.call()
		held.start(d.client("http", ":8080/", 20*time.Second))
		held.hold()
		// A move may lose a datagram. test/suites/dataplane checks that UDP flows keep their tasks.
		held.probes = slices.DeleteFunc(held.probes, func(p *probe.Probe) bool { return strings.HasPrefix(p.Target, "udp:") && p.Stop() == nil })
		defer held.none(from)
	}
	event()
	k.callFor(2 * time.Second)
	k.none(from)
}

// paused requires that calls succeed again after a fault, and that none fails during the repair.
func (d entryDrill) paused(fault, repair func()) {
	d.t.Helper()
	defer d.watchLink()()
	k := d.call()
	k.start(d.client("http", ":8080/", 900*time.Millisecond)) // less than the time after which a SYN is repeated
	k.start(d.client("http", ":80/", 900*time.Millisecond))
	k.callFor(time.Second)
	k.calm(time.Second)
	from := time.Now()
	fault()
	k.callFor(3 * time.Second)
	k.calm(3 * time.Second)
	for _, p := range k.probes {
		pause := p.Pause(from)
		d.t.Logf("%v: pause of %v", p, pause)
		if *entryFaults && pause > 1500*time.Millisecond {
			d.t.Errorf("%v: the pause is too long", p)
		}
	}
	k.stop()
	d.lossless(false, func() { repair(); d.holder() })
}

// watchLink sends ARP requests until the returned function is called. That fails the test if several nodes responded for more than a second.
func (d entryDrill) watchLink() (stop func()) {
	k := d.call()
	k.start(d.client("arp", "", time.Second))
	p := k.probes[0]
	return func() {
		k.stop()
		var single time.Time
		for _, s := range p.Between(time.Time{}, time.Now()) {
			if single.IsZero() || !s.OK || !strings.Contains(s.What, ",") {
				single = s.Start
			} else if *entryFaults && s.Start.Sub(single) > time.Second {
				d.t.Errorf("several nodes respond since %v: %v", single, s)
				return
			}
		}
		if len(p.Between(time.Time{}, time.Now())) == len(p.Failures(time.Time{}, time.Now())) {
			d.t.Error("no node has responded to ARP")
		}
	}
}

func (d entryDrill) expectHolder(want ...string) {
	d.t.Helper()
	if got := d.holder(); !slices.Contains(want, got) {
		d.t.Errorf("%s has the address, want one of %v", got, want)
	}
}

func (d entryDrill) move() {
	first := d.holder()
	d.lossless(true, func() {
		for _, node := range append(d.besides(first), first) {
			d.moveTo(node)
			d.expectHolder(node)
		}
	})
}

func (d entryDrill) cutLeader() {
	node := d.leader("node1")
	d.moveTo(node)
	d.paused(func() { d.machines("kill", node) }, func() { d.machines("start", node) })
	d.expectHolder(d.besides(node)...)
}

func (d entryDrill) drain() {
	node := d.holder()
	d.lossless(false, func() {
		d.ctl("node", "drain", "--wait", node)
		if d.has(node) {
			d.t.Errorf("%s has the address after its drain", node)
		}
		d.ctl("node", "update", "--availability", "active", node)
		d.expectHolder(d.besides(node)...)
	})
}

func (d entryDrill) reboots() {
	for _, node := range d.all {
		d.moveTo(node)
		d.lossless(false, func() {
			d.machines("stop", node)
			d.machines("start", node)
			d.expectHolder(d.besides(node)...)
		})
	}
}

func (d entryDrill) loseLink() {
	node := d.holder()
	cable := func(state string) { d.must("ip", "-n", d.name+"-hub", "link", "set", node, state) }
	d.paused(func() { cable("down") }, func() {
		if d.has(node) {
			d.t.Errorf("%s has the address without a link", node)
		}
		cable("up")
	})
	d.expectHolder(d.besides(node)...)
}

// partitions cuts off the holder, and then another node: first from the client too, and then only from the other nodes.
func (d entryDrill) partitions() {
	for _, client := range []string{"," + lab.Client, ""} {
		for _, holds := range []bool{true, false} {
			node := d.holder()
			if !holds {
				node = d.besides(node)[0]
			}
			rest := strings.Join(d.besides(node), ",") + client
			d.t.Logf("%s (holder: %v) against %s", node, holds, rest)
			d.paused(func() { d.machines("partition", node, rest) }, func() { d.machines("heal") })
			d.expectHolder(d.besides(node)...)
		}
	}
}

func (d entryDrill) cutTwo() {
	node := d.holder()
	others := d.besides(node)
	d.machines("kill", others[0])
	d.paused(func() { d.machines("kill", node) }, func() { d.machines("start", node); d.machines("start", others[0]) })
	d.expectHolder(others[1])
}

func (d entryDrill) upgrade() {
	next, holder := anotherBuild(d.t), d.holder()
	d.lossless(true, func() {
		for _, node := range d.all {
			d.signal(node, lab.Meshd, syscall.SIGTERM)
			if !strings.Contains(*entryBridge, node) { // the other build would lack the flag
				d.replace(node, next)
			}
			d.call().callFor(4 * time.Second) // more than the lease of a node
			d.machines("start", node)
			d.expectHolder(holder)
		}
	})
}
