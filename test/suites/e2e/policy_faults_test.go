package e2e

import (
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/overlay/nft/policyfilter"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/probe"
	"github.com/meshd/meshd/test/support/repairs"
)

var policyFaults = flag.Bool("e2e.policy-faults", false, "run TestPolicyFaults")

// policyDrill has a manager, and a worker with each data path. Both workers run web, caller and stranger.
type policyDrill struct {
	*cluster
	flags   func(node, flags string)
	workers []string
}

// TestPolicyFaults checks that no event in the life of a node lets a forbidden connection through.
func TestPolicyFaults(t *testing.T) {
	if !*policyFaults {
		t.Skip("make test-long STEP=policy runs this test, and so does -e2e.policy-faults")
	}
	requireMachine(t)
	c := prepare(t, labname.Of("e2enodepol"))
	d := policyDrill{c, c.wrap(lab.Meshd), []string{"node2", "node3"}}
	d.flags("node3", "--datapath=bridge")
	c.up("--nodes", "3", "--managers", "1")
	c.loadSample()
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--attachable", "net")
	d.create("web", "--publish", "8080:8080", "--publish", "9000:9000/udp", image)
	d.create("caller", image, "sleep")
	d.create("stranger", image, "sleep")
	for i, step := range []func(){d.removedService, d.firstRules, d.otherDataPath, d.flushedRules, d.rebootWithoutManager, d.leave} {
		t.Log("step", i+1)
		step()
	}
}

func (d policyDrill) create(name string, args ...string) {
	d.mustDocker("node1", append([]string{"service", "create", "-d", "--no-resolve-image", "--name", name, "--mode", "global",
		"--constraint", "node.role==worker", "--network", "net"}, args...)...)
	d.running("node1", name, len(d.workers))
}

// clients starts calls from each task of a service to each task of web.
func (d policyDrill) clients(service string, change func(*probe.Spec)) *calls {
	k := d.call()
	for _, node := range d.workers {
		for addr := range strings.FieldsSeq(d.in(d.taskOf("caller", node), "sample", "lookup", "tasks.web").out) {
			s := d.calling(d.taskOf(service, node), addr)
			change(&s)
			k.start(s)
		}
	}
	if len(k.probes) != len(d.workers)*len(d.workers) {
		d.t.Fatalf("%s has the clients %v, want one for each pair of workers", service, k.probes)
	}
	return k
}

// refusedDuring fails the test if a service reaches web during an event.
func (d policyDrill) refusedDuring(service string, event func()) {
	d.t.Helper()
	k := d.clients(service, func(s *probe.Spec) { s.Every = 10 * time.Millisecond })
	k.callFor(time.Second / 2)
	event()
	k.callFor(2 * time.Second)
	probes := k.probes
	k.stop()
	for _, p := range probes {
		if all, failed := len(p.Between(time.Time{}, time.Now())), len(p.Failures(time.Time{}, time.Now())); all != failed {
			d.t.Errorf("%v: %d of %d forbidden calls succeeded", p, all-failed, all)
		}
	}
}

func (d policyDrill) restartWorkers() {
	for _, node := range d.workers {
		d.signal(node, lab.Meshd, syscall.SIGKILL)
		d.must("meshctl", "lab", "start", "--name", d.name, node)
	}
}

func (d policyDrill) inForce() {
	d.t.Helper()
	if r := d.meshctl("node1", "policy", "wait"); r.code != 0 {
		d.t.Fatal(r)
	}
}

// removedService removes the only service with a policy. Its containers ignore their stop signal.
func (d policyDrill) removedService() {
	d.create("slow", "--label", "mesh.allow.to=none", "--stop-signal", "SIGWINCH", "--stop-grace-period", "5m", image, "sleep")
	tasks := d.tasks("node1", "slow")
	d.refusedDuring("slow", func() { d.mustDocker("node1", "service", "rm", "slow") })
	for _, tk := range tasks {
		d.mustDocker(tk.Node, "kill", tk.Name+"."+tk.ID)
	}
	for _, node := range d.workers {
		d.noPolicyOn(node)
	}
}

// firstRules adds rules under load, and restarts the daemons.
func (d policyDrill) firstRules() {
	idle := d.clients("stranger", func(s *probe.Spec) { s.Hold, s.Idle = 1, true })
	defer idle.stop()
	sockets := func(want int) error {
		for _, p := range idle.probes {
			if r := d.on(p.Node, "nsenter", "-n", "-t", strconv.Itoa(p.PID), "ss", "-Htn"); r.code != 0 || strings.Count(r.out, "ESTAB") != want {
				return fmt.Errorf("%v: want %d connections: %v", p, want, r)
			}
		}
		return nil
	}
	d.eventually("the strangers have connected", func() error { return sockets(len(d.workers)) })
	k, began := d.call("node1").vip("node2").vip("node3").hold(), time.Now()
	d.mustDocker("node1", "service", "update", "-d", "--label-add", "mesh.allow.from=caller,outside",
		"--label-add", "mesh.allow.to=none", "web")
	d.inForce()
	if err := sockets(0); err != nil {
		d.t.Error(err)
	}
	d.refusedDuring("stranger", d.restartWorkers)
	k.none(began)
}

func (d policyDrill) otherDataPath() {
	for i := range 3 {
		d.flags(d.workers[i%2], "--datapath=bridge")
		d.flags(d.workers[1-i%2], "--datapath=ebpf")
		d.refusedDuring("stranger", d.restartWorkers)
	}
	for _, node := range d.workers {
		d.reachesAll(d.taskOf("caller", node), "http://web:8080/", len(d.workers))
	}
}

func (d policyDrill) flushedRules() {
	caller := d.taskOf("caller", "node2")
	repairs.Provoke(d.t, d.name)
	if r := d.on("node2", "nft", "flush", "ruleset"); r.code != 0 {
		d.t.Fatal(r)
	}
	d.eventually("the rules are back", func() error {
		if r := d.on("node2", "nft", "list", "tables"); !strings.Contains(r.out, policyfilter.Table) {
			return fmt.Errorf("tables: %v", r)
		}
		// Without eBPF, names need the rules of the overlay, which may return later.
		if r := d.in(caller, "sample", "lookup", "tasks.web"); len(strings.Fields(r.out)) != len(d.workers) {
			return fmt.Errorf("names: %v", r)
		}
		return nil
	})
	d.refusedDuring("stranger", func() {})
}

// rebootWithoutManager cuts the power of workers whose engines restart two containers.
func (d policyDrill) rebootWithoutManager() {
	for _, node := range d.workers {
		d.mustDocker(node, "run", "-d", "--restart", "always", "--network", "net", "--name", "server", image)
		d.mustDocker(node, "run", "-d", "--restart", "always", "--network", "net", "--name", "client", "--label", "mesh.allow.to=container/server:9000/udp", image, "sleep")
	}
	d.inForce()
	d.must("meshctl", "lab", "kill", "--name", d.name, "node1")
	for _, node := range d.workers {
		addr := d.mustDocker(node, "inspect", "--format", "{{.NetworkSettings.Networks.net.IPAddress}}", "server")
		d.must("meshctl", "lab", "kill", "--name", d.name, node)
		d.must("meshctl", "lab", "start", "--name", d.name, node)
		d.eventually("the containers on "+node+" run again", func() error {
			if r := d.inContainer(node, "client", "sample", "get", "http://"+addr+":8080/"); r.code == 0 {
				d.t.Fatalf("a forbidden call on %s succeeded", node)
			} else if !strings.Contains(r.out+r.err, addr) {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
		if node == "node3" { // without eBPF, networks have no routes until a manager responds
			d.eventually("an allowed call succeeds", func() error {
				if r := d.inContainer(node, "client", "sample", "udp", addr+":9000"); r.code != 0 {
					return fmt.Errorf("%v", r)
				}
				return nil
			})
			if r := d.inContainer(node, "client", "sample", "get", "http://"+addr+":8080/"); r.code == 0 {
				d.t.Error("a forbidden call succeeded once the server was ready")
			}
		}
	}
}

func (d policyDrill) leave() {
	for _, node := range d.workers {
		if d.policyObjects(node) == "" {
			d.t.Errorf("%s has no policy before it leaves", node)
		}
		d.mustDocker(node, "swarm", "leave", "--force")
		d.noPolicyOn(node)
	}
}

// policyObjects lists a node's tables, pins and files for network policy.
func (d policyDrill) policyObjects(node string) string {
	state := filepath.Join("/var/lib/meshd-lab", d.name, node, "meshd")
	return d.on(node, "sh", "-c", "nft list tables | grep policy; ls -d /run/meshd/policy.json /run/meshd/bpf/policy/* "+state+"/local-policy.json").out
}

func (d policyDrill) noPolicyOn(node string) {
	d.eventually("no policy is left on "+node, func() error {
		if left := d.policyObjects(node); left != "" {
			return fmt.Errorf("left: %s", left)
		}
		return nil
	})
}
