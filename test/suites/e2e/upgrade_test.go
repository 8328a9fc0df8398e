package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/probe"
)

// What "swarm level" and "node inspect" show after an upgrade.
var newestLevel, newestCapability = fmt.Sprint("Level: ", store.Capability), fmt.Sprintf(`"mesh.capability": "%d"`, store.Capability)

// levelOneRelease is the last release whose nodes report no capability.
const levelOneRelease = "8b1f74e5"

// buildRelease builds the daemons of a commit of this repository, unless they exist, and returns the path of meshd.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	build := exec.CommandContext(t.Context(), "../../tools/build-revision.sh", commit)
	build.Stderr = os.Stderr
	dir, err := build.Output()
	if err != nil {
		t.Fatalf("build %s: %v", commit, err)
	}
	return filepath.Join(strings.TrimSpace(string(dir)), "meshd")
}

// upgraded is a lab that begins with an earlier release.
type upgraded struct {
	*cluster
	old, next string // paths of meshd
	// root is the file with the swarm's authority for HTTPS, and certificate what the earlier release served.
	root, certificate string
}

const upgradedHost = "shop.example.com"

// largeSecret takes several messages between nodes that both support that.
var largeSecret = strings.Repeat("sesame.", 30000)

// TestUpgrade upgrades a cluster node by node under load, goes back while the level is held, and lets the level rise.
func TestUpgrade(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := &upgraded{cluster: prepare(t, labname.Of("e2eupgrade")), old: buildRelease(t, levelOneRelease), next: filepath.Join(binDir(t), "meshd")}
	c.env = append(c.env, "MESHD="+c.old)
	c.up("--nodes", "4", "--managers", "3")
	c.populate()
	c.checkRouteRisks()
	c.checkStack()
	managers := []string{"node1", "node2", "node3"}
	containers := c.containers(managers)
	k := &calls{c: c.cluster}
	t.Cleanup(func() { k.stop() })
	for _, node := range managers {
		for _, port := range []string{"80", "8080"} {
			k.start(probe.Spec{
				Node: lab.Client, Sample: filepath.Join(c.bin, "sample"), Target: "http://" + c.address(node) + ":" + port + "/",
				Every: 50 * time.Millisecond, Timeout: 20 * time.Second,
			})
		}
	}
	from := k.calm(2 * time.Second)

	c.shows("swarm level --hold", "held")
	c.shows("swarm level", "Level: 1 Supported: 1 Held by: administrator")
	c.restart("node3", c.next)
	c.restart("node2", c.next)
	c.showsOn("node2", "swarm level", "upgrade meshd on node1;")
	c.restart("node1", c.next)
	c.mustDocker("node1", "swarm", "update", "--task-history-limit", "4")
	c.shows("swarm level", fmt.Sprintf("Level: 1 Supported: %d Held by: administrator To rise: release", store.Capability))
	if r := c.meshctl("node1", "node", "ls"); strings.Contains(r.out, "unknown") || !strings.Contains(r.out, "MESHD VERSION") {
		t.Errorf("want the versions of all nodes, got %v", r)
	}

	c.restart("node2", c.old)
	c.shows("swarm level --release", "released")
	c.shows("swarm level", fmt.Sprintf("Level: 1 Supported: %d To rise: upgrade meshd on node2", store.Capability))
	c.mustDocker("node2", "config", "create", "written-after-going-back", c.root)
	c.restart("node2", c.next)
	c.shows("swarm level", newestLevel)

	k.callFor(2 * time.Second)
	k.none(from)
	if now := c.containers(managers); !slices.Equal(now, containers) {
		t.Errorf("containers have changed:\n%q\nwant\n%q", now, containers)
	}
	c.checkVolume()
	c.checkOldNode()
	c.checkOldManager()
}

// populate removes node4 without its knowledge, and starts services with a secret and a certificate.
func (c *upgraded) populate() {
	c.must("meshctl", "lab", "load", "--name", c.name, "../../../build/sample.tar")
	c.mustDocker("node1", "secret", "create", "password", temporary(c.t, largeSecret))
	c.checkNewWorker()
	c.signal("node4", lab.Meshd, syscall.SIGTERM)
	c.mustDocker("node1", "node", "rm", "--force", "node4")
	c.create("shop", "--replicas", "3", "--secret", "password", "--publish", "8080:8080", "--label", "mesh.http.host="+upgradedHost, image)
	c.create("site", "--replicas", "2", "--label", "mesh.http.tls=off",
		"--label", "mesh.http.host="+c.address("node1")+","+c.address("node2")+","+c.address("node3"), image)
	c.createWriter("db", "source=data", "--constraint", "node.hostname==node3")
	c.running("node1", "db", 1)
	c.running("node1", "shop", 3)
	c.running("node1", "site", 2)
	c.shows("http root", "BEGIN CERTIFICATE")
	c.root = temporary(c.t, c.meshctl("node1", "http", "root").out+"\n")
	c.certificate = c.served("node1")
}

// risks runs the check that the package runs on node1.
func (c *upgraded) risks() result {
	return c.on("node1", "env", "PATH="+c.bin+":"+os.Getenv("PATH"), "meshctl", "--host", "unix:///run/meshd/meshd.sock", "node", "upgrade", "--check", "node1")
}

// checkRouteRisks checks that the upgrade would stop for a site that only the earlier release serves.
func (c *upgraded) checkRouteRisks() {
	c.mesh("node1", "swarm", "update", "--traefik-labels", "on")
	c.create("blog", "--replicas", "0", "--label", "mesh.publish=lo", "--label", "traefik.http.routers.blog.rule=Host(`blog.example.com`)", image)
	r := c.risks()
	c.refused(r, "blog: mesh.publish will restrict")
	c.refused(r, "traefik.enable")
	c.mustDocker("node1", "service", "rm", "blog")
}

// served returns the certificates that a node presents.
func (c *upgraded) served(node string) (pem string) {
	c.t.Helper()
	c.eventually(node+" serves HTTPS", func() error {
		r := c.outside("curl", "-fsS", "-m", "5", "--cacert", c.root, "--resolve", upgradedHost+":443:"+c.address(node),
			"-o", "/dev/null", "-w", "%{certs}", "https://"+upgradedHost+"/")
		if pem = r.out; r.code != 0 || !strings.Contains(pem, "BEGIN CERTIFICATE") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	return pem
}

func (c *upgraded) checkCertificate(node string) {
	c.t.Helper()
	if got := c.served(node); got != c.certificate {
		c.t.Errorf("%s has another certificate:\n%s\nwant\n%s", node, got, c.certificate)
	}
}

// containers returns the IDs and start times of the running containers, without the one in which a new version tries its network.
func (c *upgraded) containers(nodes []string) (out []string) {
	for _, node := range nodes {
		for name := range strings.FieldsSeq(c.mustDocker(node, "ps", "--format", "{{.Names}}")) {
			if strings.HasPrefix(name, helper.DoctorPrefix) {
				continue
			}
			out = append(out, c.mustDocker(node, "container", "inspect", "--format", "{{.Name}} {{.Id}} {{.State.StartedAt}}", name))
		}
	}
	slices.Sort(out)
	return out
}

// shows waits until a command of meshctl prints a text. Runs of white space count as one space.
func (c *upgraded) shows(command, want string) { c.t.Helper(); c.showsOn("node1", command, want) }

func (c *upgraded) showsOn(node, command, want string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("%s on %s shows %q", command, node, want), func() error {
		if r := c.meshctl(node, strings.Fields(command)...); !strings.Contains(strings.Join(strings.Fields(r.out), " "), want) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

// start replaces the running meshd of a node.
func (c *upgraded) start(node, meshd string) {
	c.t.Helper()
	c.replace(node, meshd)
	c.signal(node, lab.Meshd, syscall.SIGTERM)
	c.must("meshctl", "lab", "start", "--name", c.name, node)
}

// restart replaces meshd on a manager, and waits until the cluster knows its version.
func (c *upgraded) restart(node, meshd string) {
	c.t.Helper()
	c.start(node, meshd)
	c.eventually(node+" is back", func() error {
		r := c.docker(node, "node", "inspect", "self", "--format", `{{.Status.State}} {{.ManagerStatus.Reachability}} {{.Description.Engine.Labels}}`)
		if !strings.HasPrefix(r.out, "ready reachable") || strings.Contains(r.out, "mesh.version") != (meshd == c.next) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	c.checkCertificate(node)
}

// checkVolume checks that the volume of a task from before the upgrade is recorded, and that the task stays with it once the administrator switches.
func (c *upgraded) checkVolume() {
	c.shows("volume ls --all-nodes", "data node3 6B db")
	c.shows("doctor", "tasks of db start elsewhere with empty volumes -> let them wait for their data: meshctl swarm update --volumes pinned")
	c.shows("swarm update --volumes pinned", "Swarm updated")
	c.mustDocker("node1", "service", "update", "-d", "--label-add", "mesh.volume.move=false", "--constraint-rm", "node.hostname==node3", "--constraint-add", "node.hostname==node2", "db")
	c.taskError("db", "volume data is on node node3")
}

// checkOldNode starts the removed node, which still has the earlier release. It may come back as a worker only.
func (c *upgraded) checkOldNode() {
	c.must("meshctl", "lab", "start", "--name", c.name, "node4")
	c.showsOn("node4", "info --format {{.Swarm.Error}}", "this node was removed from the swarm")
	c.mustDocker("node4", "swarm", "leave", "--force")
	join := func(role string) result {
		token := c.mustDocker("node1", "swarm", "join-token", "--quiet", role)
		return c.docker("node4", "swarm", "join", "--advertise-addr", c.address("node4"), "--token", token, c.address("node1"))
	}
	refusal := fmt.Sprint("node node4 cannot become a manager: the swarm is at level ", store.Capability)
	c.refused(join("manager"), refusal)
	if r := join("worker"); r.code != 0 {
		c.t.Fatalf("join as a worker: %v", r)
	}
	c.refused(c.docker("node1", "node", "promote", "node4"), refusal)

	// This node has nothing yet, so it gets the certificate and the secret from the migrated state.
	c.checkCertificate("node4")
	c.checkSecret("old-reader", "node4")
	c.checkSecret("upgraded-reader", "node2")
	c.checkChangedStack()
}

// checkNewWorker upgrades node4 before the managers, and takes it back.
func (c *upgraded) checkNewWorker() {
	c.start("node4", c.next)
	c.shows("node inspect node4", "mesh.version")
	c.checkSecret("new-reader", "node4")
	c.replace("node4", c.old)
}

// checkSecret checks that a new service on a node gets the secret.
func (c *upgraded) checkSecret(service, node string) {
	c.create(service, "--constraint", "node.hostname=="+node, "--secret", "password", image)
	c.running("node1", service, 1)
	secret := fmt.Sprintf("/proc/%d/root/run/secrets/password", c.pid(c.tasks("node1", service)[0]))
	if r := c.on(node, "cat", secret); r.out != largeSecret {
		c.t.Errorf("%s: want the secret of %d bytes, got %d: %.100s", service, len(largeSecret), len(r.out), r.out)
	}
	c.mustDocker("node1", "service", "rm", service)
}

// deployStack deploys a service with a config to a node. more holds further keys of the service.
func (c *upgraded) deployStack(node, config, more string) result {
	file := temporary(c.t, fmt.Sprintf(`
services:
  app: {image: %q, configs: [note], deploy: {placement: {constraints: [node.hostname==%s]}, update_config: {monitor: 1s}}, %s}
configs:
  note: {content: %s}
`, image, node, more, config))
	return c.meshctl("node1", "stack", "deploy", "--detach=false", "--quiet", "-c", file, "notes")
}

const showNote = "pre_start: [{command: [/bin/sample, show, /note]}]"

// checkStack deploys with the new meshctl to the earlier release, which cannot run hooks.
func (c *upgraded) checkStack() {
	c.deployed(c.deployStack("node1", "first", ""))
	c.refused(c.deployStack("node1", "first", showNote), "upgrade")
}

// checkChangedStack gives that stack a hook and another config on a worker of the earlier release, and rolls it back.
func (c *upgraded) checkChangedStack() {
	c.deployed(c.deployStack("node4", "second", showNote))
	c.shows("service logs notes_app", "second")
	c.shows("service exec notes_app /bin/sample show /note", "second")
	c.deployed(c.meshctl("node1", "stack", "rollback", "--quiet", "notes"))
	c.shows("service exec notes_app /bin/sample show /note", "first")
}

// checkOldManager starts the earlier release on the state of a higher level. It must say what is wrong, and damage nothing.
func (c *upgraded) checkOldManager() {
	c.start("node3", c.old)
	c.showsOn("node3", "info --format {{.Swarm.Error}}", "which this version does not support: upgrade meshd")
	c.restart("node3", c.next)
	c.mustDocker("node3", "config", "inspect", "written-after-going-back")
}
