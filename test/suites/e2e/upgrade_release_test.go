package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/probe"
)

// releaseDrill has three managers, and the worker node4 with the driver bridge.
type releaseDrill struct {
	*upgraded
	floating string
	// builds has the meshd of each node that was restarted.
	builds map[string]string
}

// drillEnds are a node of each driver. Both run the tasks of all global services.
var drillEnds = []string{"node2", "node4"}

// TestUpgradeLastRelease upgrades a cluster of the release in test/last-release node by node under load, goes back while the level is held,
// and upgrades again. On the way, a leader of each version serves nodes of the other. The nodes encrypt all the time.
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
	tap := d.wiretap()

	d.install(d.next, "node2")
	d.closePort("node2", "7001")
	d.closePort("node1", "7002")
	d.install(d.next, "node3", "node4")
	d.checkLeader(d.old, "early")
	d.checkEncrypted(tap, "under a leader of the last release")
	d.install(d.next, "node1")
	d.shows("swarm level", fmt.Sprintf("Level: %d Supported: %d Held by: administrator", store.Floor, store.Capability))
	d.checkEncrypted(tap, "while the level is held")

	d.install(d.old, "node4", "node2")
	d.checkLeader(d.next, "late")
	d.checkEncrypted(tap, "between nodes of the last release under a new leader")
	d.install(d.old, "node3", "node1")
	d.mustDocker("node1", "config", "create", "written-after-going-back", d.root)
	d.checkFeatures("kept")
	d.checkEncrypted(tap, "after going back")

	d.shows("swarm level --release", "released")
	d.install(d.next, "node2", "node3")
	d.showsOn("node2", "swarm level", fmt.Sprintf("Level: %d", store.Floor))
	d.install(d.next, "node1", "node4")
	d.shows("swarm level", newestLevel)
	d.mesh("node1", "policy", "wait")
	d.checkEncrypted(tap, "at the new level")
	d.checkFeatures("kept")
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
	if long.Run() {
		d.checkOldManager()
	}
	d.mustDocker("node3", "config", "inspect", "written-after-going-back")
}

// TestUpgradeTooOldWorker upgrades the manager of a worker that is two releases behind.
func TestUpgradeTooOldWorker(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := upEarlier(t, "e2eupold", tooOldRelease, "--nodes", "2", "--managers", "1")
	c.create("web", "--constraint", "node.hostname==node2", "--publish", "mode=host,published=8080,target=8080", image)
	c.running("node1", "web", 1)
	containers := c.containers([]string{"node2"})
	c.start("node1", c.next)
	c.eventually("the worker logs the refusal", func() error {
		if log := c.must("meshctl", "lab", "logs", "--name", c.name, "node2"); !strings.Contains(log, "too old") {
			return fmt.Errorf("its log is %s", log)
		}
		return nil
	})
	c.eventually("a problem names the worker", func() error {
		if all := fmt.Sprint(c.openProblems()); !strings.Contains(all, "node2") || !strings.Contains(all, "too old") {
			return fmt.Errorf("the problems are %s", all)
		}
		return nil
	})
	c.shows("node inspect --format {{.Status.State}} node2", "down")
	c.answers(c.address("node2") + ":8080")
	if now := c.containers([]string{"node2"}); !slices.Equal(now, containers) {
		t.Errorf("containers have changed:\n%q\nwant\n%q", now, containers)
	}
	c.start("node2", c.next)
	c.eventually("both nodes are ready", func() error { return readyNodes(c.cluster, "node1", 2) })
	c.running("node1", "web", 1)
}

// tooOldRelease is the release before the last one.
const tooOldRelease = levelFourRelease

// install restarts nodes with a build of meshd, one after the other.
func (d releaseDrill) install(meshd string, nodes ...string) {
	d.t.Helper()
	capability := map[string]store.Level{d.old: store.Floor, d.next: store.Capability}[meshd]
	for _, node := range nodes {
		d.start(node, meshd)
		d.builds[node] = meshd
		d.showsOn(node, "info --format {{.Swarm.LocalNodeState}}/{{.Swarm.Error}}/", "active//")
		d.shows("node inspect "+node, fmt.Sprintf(`"mesh.capability": "%d"`, capability))
		d.shows("node ls --format {{.Status}}", "Ready Ready Ready Ready")
		d.checkCertificate(node)
	}
}

// checkLeader restarts leaders until one has a build of meshd. Then it checks services that this one has found, and new ones.
func (d releaseDrill) checkLeader(meshd, name string) {
	for {
		var leader string
		d.eventually("there is a leader", func() error {
			leader = d.leader("node1")
			if leader == "" {
				return errors.New("there is none")
			}
			return nil
		})
		has := cmp.Or(d.builds[leader], d.old)
		if has == meshd {
			break
		}
		d.install(has, leader)
	}
	d.createFeatures(name)
	d.checkFeatures(name)
	d.checkFeatures("kept")
	d.mustDocker("node1", "service", "rm", name)
}

// createFeatures runs a service on drillEnds that depends on both the leader and the nodes: it has a gateway, a primary and a login.
func (d releaseDrill) createFeatures(name string) {
	d.create(name, strings.Fields("--replicas 2 --replicas-max-per-node 1 --constraint node.hostname!=node1 "+
		"--constraint node.hostname!=node3 --hostname {{.Node.Hostname}} --stop-signal SIGKILL -l mesh.egress="+d.floating+
		" -l mesh.primary=http://:8080/healthz -l mesh.http.tls=off -l mesh.http.host="+name+".test -l mesh.http.users="+sesame+" "+image)...)
	d.running("node1", name, len(drillEnds))
}

func (d releaseDrill) checkFeatures(name string) {
	d.t.Helper()
	visit := func(node string, args ...string) string {
		curl := []string{"curl", "-s", "-m", "5", "-H", "Host: " + name + ".test", d.address(node) + "/?hostname"}
		return d.outside(append(curl, args...)...).out
	}
	d.eventually(name+" leads to one primary", func() error {
		var reached []string
		for _, node := range slices.Repeat(drillEnds, 4) {
			reached = append(reached, visit(node, "-u", "ann:sesame"))
		}
		if !strings.HasPrefix(reached[0], "hostname node") || len(slices.Compact(reached)) != 1 {
			return fmt.Errorf("the responses are %q", reached)
		}
		return nil
	})
	for _, node := range drillEnds {
		if status := visit(node, "-o", "/dev/null", "-w", "%{http_code}"); status != "401" {
			d.t.Errorf("%s responds for %s without a login with status %s, want 401", node, name, status)
		}
		tk := d.taskOf(name, node)
		d.eventually(name+" on "+node+" uses its gateway", func() error {
			if r := d.in(tk, "sample", "get", "-field", "client", "http://"+d.partner()+"/"); !strings.HasPrefix(r.out, d.floating) {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
	}
}

// checkEncrypted fails the test if a request between the drillEnds is readable, be it between tasks or to a published port.
func (d releaseDrill) checkEncrypted(tap *wiretap, when string) {
	d.t.Helper()
	all, readable := tap.all.Load(), tap.readable.Load()
	for _, node := range drillEnds {
		d.check(failure(d.in(d.taskOf("caller", node), "sample", "get", "-n", "10", "http://web:8080/?"+marker)))
		d.check(failure(d.on(node, d.bin+"/sample", "get", "-n", "10", "http://"+d.address(node)+":8080/?"+marker)))
	}
	all, readable = tap.all.Load()-all, tap.readable.Load()-readable
	if all == 0 || readable > 0 {
		d.t.Errorf("%s: %d of %d packets are readable, want some packets and none readable", when, readable, all)
	}
}

// partner returns the address of the server on the lab's client machine.
func (d releaseDrill) partner() string {
	addr := netip.MustParseAddr(d.floating).As4()
	addr[3] = 200
	return netip.AddrFrom4(addr).String() + ":8080"
}

func (d releaseDrill) servePartner() {
	server := exec.CommandContext(d.t.Context(), "ip", "netns", "exec", d.name+"-client", filepath.Join(d.bin, "sample"), "serve")
	if err := server.Start(); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _ = server.Wait() }) // it is killed
}

// checkOldManager starts the last release on the state of a higher level. It must say what is wrong, and damage nothing.
func (d releaseDrill) checkOldManager() {
	d.start("node3", d.old)
	d.showsOn("node3", "info --format {{.Swarm.Error}}", "upgrade meshd")
	d.install(d.next, "node3")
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
	c := &upgraded{cluster: prepare(t, labname.Of("e2euplast")), next: withFlags(need.Path("bin/meshd"))}
	c.old = withFlags(buildRelease(t, need.LastRelease(t)))
	c.env = append(c.env, "MESHD="+c.old)
	target := t.TempDir()
	c.up("--nodes", "4", "--managers", "3")
	c.loadSample()
	c.mesh("node1", "volume", "target", "set", target)
	return releaseDrill{c, netip.MustParseAddr(c.address("node4")).Next().String(), map[string]string{}}
}

func (d releaseDrill) deploy() {
	d.mustDocker("node1", "network", "create", "--driver", "overlay", "net")
	d.mustDocker("node1", "secret", "create", "password", temporary(d.t, "sesame"))
	services := map[string]string{
		"web": "--secret password -p 8080:8080 -l mesh.allow.from=caller,outside:8080 -l mesh.http.port=8080 " +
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
	d.servePartner()
	d.createFeatures("kept")
	d.checkFeatures("kept")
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
