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

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// What "swarm level" and "node inspect" show after an upgrade.
var newestLevel, newestCapability = fmt.Sprint("Level: ", store.Capability), fmt.Sprintf(`"mesh.capability": "%d"`, store.Capability)

// levelOneRelease is 0.2, the last release whose nodes report no capability.
const levelOneRelease = "8b1f74e5"

// levelFourRelease is 0.7, the last release whose clusters need the migrations of level 5.
const levelFourRelease = "6ced62d0"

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

// largeSecret takes several messages between nodes.
var largeSecret = strings.Repeat("sesame.", 30000)

// upEarlier starts a lab with an earlier release.
func upEarlier(t *testing.T, purpose, commit string, args ...string) *upgraded {
	c := &upgraded{cluster: prepare(t, labname.Of(purpose)), old: buildRelease(t, commit), next: need.Path("bin/meshd")}
	c.env = append(c.env, "MESHD="+c.old)
	c.up(args...)
	c.loadSample()
	return c
}

// upgradeStopped stops meshd on all these nodes, reboots them with the present version, and waits for the newest level.
func (c *upgraded) upgradeStopped(nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		c.signal(node, lab.Meshd, syscall.SIGTERM)
		c.replace(node, c.next)
	}
	c.must(append([]string{"meshctl", "lab", "kill", "--name", c.name}, nodes...)...)
	c.must(append([]string{"meshctl", "lab", "start", "--name", c.name}, nodes...)...)
	for _, node := range nodes {
		c.shows("node inspect "+node, newestCapability)
	}
	c.eventually("all nodes are ready", func() error { return readyNodes(c.cluster, "node1", len(nodes)) })
	c.shows("swarm level", newestLevel)
}

// upgradeHeld takes the running nodes of levelFourRelease through the last release to the present version, while the level is held. So
// the present version makes the migrations of level 5.
func (c *upgraded) upgradeHeld(nodes ...string) {
	c.t.Helper()
	c.shows("swarm level --hold", "held")
	last := buildRelease(c.t, need.LastRelease(c.t))
	for _, node := range nodes {
		c.start(node, last)
		c.shows("node inspect "+node, fmt.Sprintf(`"mesh.capability": "%d"`, store.Floor))
	}
	c.shows("swarm level", "Level: 4")
	for _, node := range nodes {
		c.start(node, c.next)
		c.shows("node inspect "+node, newestCapability)
	}
	c.shows("swarm level", fmt.Sprintf("Level: %d Supported: %d Held by: administrator", store.Floor, store.Capability))
}

// TestUpgrade stops a cluster of release 0.2, and starts the present version on its data.
func TestUpgrade(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := upEarlier(t, "e2eupgrade", levelOneRelease, "--nodes", "4", "--managers", "3")
	c.populate()
	managers := []string{"node1", "node2", "node3"}
	c.upgradeStopped(managers...)

	c.running("node1", "shop", 3)
	for _, node := range managers {
		c.checkCertificate(node)
		c.answers(c.address(node) + ":8080")
		c.answers(c.address(node) + ":80")
	}
	c.checkSecret("reader", "node2")
	c.checkVolume()
	c.checkRemovedNode()
	c.checkChangedStack()
}

// populate removes node4 without its knowledge, and starts services with a secret, a certificate and a volume.
func (c *upgraded) populate() {
	c.mustDocker("node1", "secret", "create", "password", temporary(c.t, largeSecret))
	c.must("meshctl", "lab", "kill", "--name", c.name, "node4")
	c.mustDocker("node1", "node", "rm", "--force", "node4")
	c.create("shop", "--replicas", "3", "--secret", "password", "--publish", "8080:8080", "--label", "mesh.http.host="+upgradedHost, image)
	c.create("site", "--replicas", "2", "--label", "mesh.http.tls=off",
		"--label", "mesh.http.host="+c.address("node1")+","+c.address("node2")+","+c.address("node3"), image)
	c.createWriter("db", "source=data", "--constraint", "node.hostname==node3")
	c.running("node1", "db", 1)
	c.writeNote("node3", "data", "from before")
	c.mustDocker("node1", "stack", "deploy", "--resolve-image", "never", "-c", c.stackFile("node1", "first", ""), "notes")
	c.running("node1", "notes_app", 1)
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

// checkVolume checks that a volume from before the upgrade has its data and a record, and that it pins its task.
func (c *upgraded) checkVolume() {
	c.reads("db", "from before")
	c.shows("volume ls --all-nodes --format {{.Name}}", "data")
	c.mustDocker("node1", "service", "update", "-d", "--label-add", "mesh.volume.move=false",
		"--constraint-rm", "node.hostname==node3", "--constraint-add", "node.hostname==node2", "db")
	c.taskError("db", "volume data is on node node3")
}

// checkRemovedNode upgrades the removed node. It has to join again.
func (c *upgraded) checkRemovedNode() {
	c.replace("node4", c.next)
	c.must("meshctl", "lab", "start", "--name", c.name, "node4")
	c.showsOn("node4", "info --format {{.Swarm.Error}}", "this node was removed from the swarm")
	c.mustDocker("node4", "swarm", "leave", "--force")
	token := c.mustDocker("node1", "swarm", "join-token", "--quiet", "worker")
	c.mustDocker("node4", "swarm", "join", "--advertise-addr", c.address("node4"), "--token", token, c.address("node1"))

	// This node has nothing yet, so it gets the certificate and the secret from the migrated state.
	c.checkCertificate("node4")
	c.checkSecret("new-reader", "node4")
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

// stackFile describes a service with a config on a node. more holds further keys of the service.
func (c *upgraded) stackFile(node, config, more string) string {
	return temporary(c.t, fmt.Sprintf(`
services:
  app: {image: %q, configs: [note], deploy: {placement: {constraints: [node.hostname==%s]}, update_config: {monitor: 1s}}, %s}
configs:
  note: {file: %q, name: note-%s}
`, image, node, more, temporary(c.t, config), config))
}

func (c *upgraded) deployStack(node, config, more string) result {
	return c.meshctl("node1", "stack", "deploy", "--detach=false", "--quiet", "-c", c.stackFile(node, config, more), "notes")
}

const showNote = "pre_start: [{command: [/bin/sample, show, /note]}]"

// checkChangedStack gives the stack a hook and another config on the worker, and rolls it back.
func (c *upgraded) checkChangedStack() {
	c.shows("service exec notes_app /bin/sample show /note", "first")
	c.deployed(c.deployStack("node1", "first", ""))
	c.deployed(c.deployStack("node4", "second", showNote))
	c.shows("service logs notes_app", "second")
	c.shows("service exec notes_app /bin/sample show /note", "second")
	c.deployed(c.meshctl("node1", "stack", "rollback", "--quiet", "notes"))
	c.shows("service exec notes_app /bin/sample show /note", "first")
}
