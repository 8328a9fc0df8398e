package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/probe"
)

// releaseDrill has three managers, and the worker node4 with the driver bridge.
type releaseDrill struct {
	*upgraded
	floating string
}

// drillEnds are a node of each driver. Both run the tasks of all global services.
var drillEnds = []string{"node2", "node4"}

// TestUpgradeLastRelease upgrades a cluster of the release in test/last-release node by node under load.
func TestUpgradeLastRelease(t *testing.T) {
	requireMachine(t)
	d := upLastRelease(t)
	d.deploy()
	if r := d.risks(); r.code != 0 {
		t.Errorf("the upgrade would stop: %v", r)
	}
	nodes := []string{"node2", "node3", "node1", "node4"} // as "node upgrade" sorts them
	d.shows("swarm level --hold", "held")
	checkCalls := d.load()
	containers, backups, before := d.containers(nodes), d.backups("db"), d.storedObjects()

	for i, node := range nodes {
		d.start(node, d.next)
		d.showsOn(node, "info --format {{.Swarm.LocalNodeState}}/{{.Swarm.Error}}/", "active//")
		d.shows("node inspect "+node, `"Name": "`+feature.Compose.Plugin+`"`)
		d.shows("node ls --format {{.Status}}", "Ready Ready Ready Ready")
		d.checkCertificate(node)
		if i == 0 {
			d.closePort("node2", "7001")
			d.closePort("node1", "7002")
		}
	}
	d.shows("swarm level --release", "released")
	d.shows("swarm level", newestLevel)
	d.mesh("node1", "policy", "wait")
	checkCalls()

	d.checkStored(before, d.mustDocker("node1", "service", "inspect", "--format", "{{.ID}}", "door"))
	if now := d.containers(nodes); !slices.Equal(now, containers) {
		t.Errorf("containers have changed:\n%q\nwant\n%q", now, containers)
	}
	for _, node := range drillEnds {
		d.eventually("the kernel of "+node+" follows the plan", func() error { return failure(d.meshctl(node, "net", "check")) })
	}
	d.mesh("node1", "address", "move", d.floating, "--to", "node4")
	d.answers(d.floating + ":8080")
	d.restartsWith("db", "never backed up")
	d.mesh("node1", "volume", "backup", "db")
	d.mesh("node1", "volume", "restore", "--yes", "--id", backups[0], "db")
	d.reads("db", "backed up before")
}

func upLastRelease(t *testing.T) releaseDrill {
	withFlags := func(meshd string) string {
		path := filepath.Join(t.TempDir(), "meshd")
		script := fmt.Sprintf("#!/bin/sh\ncase \"$*\" in */node4/*) set -- \"$@\" --datapath=bridge;; esac\nexec %q \"$@\" --prefer-offline-images\n", meshd)
		if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		return path
	}
	c := &upgraded{cluster: prepare(t, labname.Of("e2euplast")), next: withFlags(filepath.Join(binDir(t), "meshd"))}
	c.env = append(c.env, "MESHD="+withFlags(buildRelease(t, need.LastRelease(t))))
	target := t.TempDir()
	c.up("--nodes", "4", "--managers", "3")
	c.must("meshctl", "lab", "load", "--name", c.name, "../../../build/sample.tar")
	c.mesh("node1", "volume", "target", "set", target)
	return releaseDrill{c, netip.MustParseAddr(c.address("node4")).Next().String()}
}

func (d releaseDrill) deploy() {
	d.mustDocker("node1", "network", "create", "--driver", "overlay", "net")
	d.mustDocker("node1", "secret", "create", "password", temporary(d.t, "sesame"))
	services := map[string]string{
		"web": "--secret password -p 8080:8080 -l mesh.allow.from=caller -l mesh.http.port=8080 " +
			"-l mesh.http.host=" + upgradedHost + " -l mesh.http.plain.tls=off -l mesh.http.plain.host=" + d.floating,
		"caller": "-l mesh.allow.to=web",
		"sticky": "-p 8081:8080 -l mesh.lb.affinity=10m",
	}
	for name, flags := range services {
		d.create(name, strings.Fields("--mode global --constraint node.hostname!=node1 --constraint node.hostname!=node3 --network net "+flags+" "+image)...)
	}
	d.create("door", "-p", "7001:8080", "-p", "7002:8080", image)
	d.createWriter("db", "source=db", "--constraint", "node.hostname==node3", "--stop-signal", "SIGKILL")
	d.mesh("node1", "address", "create", d.floating)
	d.deployed(d.deployStack("node1", "first", ""))
	for name := range services {
		d.running("node1", name, len(drillEnds))
	}
	d.running("node1", "db", 1)
	d.writeNote("node3", "db", "backed up before")
	d.mesh("node1", "volume", "backup", "db")
	d.writeNote("node3", "db", "never backed up")
	d.mesh("node1", "address", "move", d.floating, "--to", "node2")
	d.shows("http root", "BEGIN CERTIFICATE")
	d.root = temporary(d.t, d.meshctl("node1", "http", "root").out+"\n")
	d.certificate = d.served("node1")
	d.mesh("node1", "policy", "wait")
}

// load starts clients. check stops them, and fails the test if a call was lost, passed the policy, or left the task of its affinity.
func (d releaseDrill) load() (check func()) {
	const every, timeout = 100 * time.Millisecond, 20 * time.Second
	visitor := func(addr string) probe.Spec {
		return probe.Spec{Node: lab.Client, Sample: filepath.Join(d.bin, "sample"), Target: "http://" + addr + "/", Every: every, Timeout: timeout}
	}
	allowed, sticky, forbidden := d.call(), d.call(), d.call()
	for _, addr := range []string{d.floating, d.address("node4")} {
		d.answers(addr + ":8080")
		held := visitor(addr + ":8080")
		allowed.start(held)
		held.Hold = heldConnections
		allowed.start(held)
	}
	allowed.start(visitor(d.floating + ":80"))
	for _, node := range drillEnds {
		caller := d.taskOf("caller", node)
		vip := d.gives(caller, 1, "web")[0]
		s := d.calling(caller, vip)
		s.Every, s.Timeout = every, timeout
		allowed.start(s)
		s.Hold = heldConnections
		allowed.start(s)
		forbidden.start(d.calling(d.taskOf("sticky", node), vip))
		s = visitor(d.address(node) + ":8081")
		for _, s.Node = range []string{lab.Client, "node1", "node3"} { // a single client may get its task again by chance
			sticky.start(s)
		}
	}
	sticky.callFor(time.Second)
	from := allowed.calm(time.Second)
	return func() {
		forbidden.callFor(2 * time.Second)
		for _, p := range forbidden.probes {
			if slices.ContainsFunc(p.Between(from, time.Now()), func(s probe.Sample) bool { return s.OK }) {
				d.t.Errorf("%v: a forbidden call has succeeded", p)
			}
		}
		for _, p := range sticky.probes {
			if tasks := slices.CompactFunc(p.Between(from, time.Now()), func(a, b probe.Sample) bool { return a.What == b.What }); len(tasks) != 1 {
				d.t.Errorf("%v: want one task, got %v", p, tasks)
			}
		}
		forbidden.stop()
		sticky.none(from)
		allowed.none(from)
	}
}

// closePort takes a port of door from all visitors, through a manager.
func (d releaseDrill) closePort(manager, port string) {
	d.answers(d.address(manager) + ":" + port)
	d.mesh(manager, "service", "update", "--quiet", "--no-resolve-image", "--update-monitor", "1s", "--label-add", "mesh.publish."+port+"=lo", "door")
	for _, n := range d.nodes() {
		d.refuses(n.Address + ":" + port)
	}
}
