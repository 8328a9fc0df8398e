package e2e

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/repairs"
)

// closedFirewall drops all new connections to a node.
const closedFirewall = `nft 'table inet own {
	chain incoming {
		type filter hook input priority 0; policy drop
		iif lo accept; ct state established,related accept; icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept
	}
}'`

// TestExposure checks what a new cluster keeps closed by default. node2 has no eBPF.
func TestExposure(t *testing.T) {
	requireMachine(t)
	c := prepare(t, labname.Of("e2eexposed"))
	flags := c.wrap(lab.Meshd)
	flags("node1", "--prefer-offline-images")
	flags("node2", "--prefer-offline-images --datapath bridge")
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	t.Run("read-only socket", func(t *testing.T) { testReadOnlySocket(c.sub(t)) })
	t.Run("metadata", func(t *testing.T) { testMetadata(c.sub(t)) })
	t.Run("firewall", func(t *testing.T) { testFirewallDecides(c.sub(t)) })
}

// isClosed waits until the lab's client gets no response at an address.
func (c *cluster) isClosed(addr string) {
	c.t.Helper()
	c.eventually(addr+" is closed", func() error {
		if c.outside("sample", "get", "-timeout", "1s", "http://"+addr+"/").code == 0 {
			return errors.New("it answers")
		}
		return nil
	})
}

// serveOutside serves HTTP on a port of the lab's client until the test ends, and returns its URL.
func (c *cluster) serveOutside(port string) string {
	server := c.outside("sh", "-c", "PORT=$1 UDP_PORT=$1 $0 serve </dev/null >/dev/null 2>&1 & echo $!", c.bin+"/sample", port)
	c.t.Cleanup(func() { c.outside("kill", server.out) })
	return "http://" + c.addressesOf(lab.Client)[0] + ":" + port + "/"
}

// hasProblem waits for a problem with a text.
func (c *cluster) hasProblem(text string) {
	c.t.Helper()
	c.eventually("a problem says: "+text, func() error {
		if got := fmt.Sprint(c.openProblems()); !strings.Contains(got, text) {
			return fmt.Errorf("the problems are %s", got)
		}
		return nil
	})
}

func testFirewallDecides(c *cluster) {
	nodes := []string{"node1", "node2"}
	for _, node := range nodes {
		c.script(node, closedFirewall)
	}
	said := c.meshctl("node1", "service", "create", "-q", "--name", "web", "--mode", "global", "-p", "8080:8080", image)
	advice := regexp.MustCompile(`publishes 8080/tcp, but the firewall of node1, node2 .* as root: (.*)`).FindStringSubmatch(said.err)
	if advice == nil {
		c.t.Fatalf("the deploy does not name the nodes and the command: %v", said)
	}
	for _, node := range nodes {
		c.isClosed(c.address(node) + ":8080")
		c.script(node, advice[1])
		c.answers(c.address(node) + ":8080")
	}
}

func testReadOnlySocket(c *cluster) {
	c.mustDocker("node1", "secret", "create", "key", temporary(c.t, "sesame"))
	c.create("reader", "--mode", "global", "--secret", "key", "--env", "PASSWORD=sesame",
		"--mount", "type=bind,source=/var/run/docker.sock,target=/docker.sock,readonly", image)
	c.running("node1", "reader", 2)
	c.signal("node2", lab.Meshd, syscall.SIGKILL)
	c.must("meshctl", "lab", "start", "--name", c.name, "node2")
	for _, node := range []string{"node1", "node2"} {
		tk := c.taskOf("reader", node)
		ask := func(command string) result {
			words := strings.Fields(strings.ReplaceAll(command, "SELF", tk.Name+"."+tk.ID))
			return c.on(node, append([]string{"docker", "--host", fmt.Sprintf("unix:///proc/%d/root/docker.sock", c.pid(tk))}, words...)...)
		}
		c.eventually("the socket serves", func() error { return failure(ask("info")) })
		c.prints(ask("inspect SELF"), "PASSWORD=sesame")
		for _, command := range []string{"ps", "logs SELF", "stats --no-stream SELF", "events --since 1m --until 0s", "network ls", "images"} {
			if r := ask(command); r.code != 0 {
				c.t.Errorf("%s on %s: %v", command, node, r)
			}
		}
		for _, command := range []string{
			"swarm join-token worker", "secret ls", "config ls", "cp SELF:/run/secrets/key -", "export SELF", "save " + image,
			"exec SELF sample exit 0", "restart SELF", "volume create x",
		} {
			if r := ask(command); r.code == 0 {
				c.t.Errorf("%s on %s succeeds: %.200v", command, node, r)
			}
		}
		if node == "node1" {
			c.prints(ask("service inspect reader"), "PASSWORD=(hidden)")
			c.refused(ask("service rm reader"), "remove :ro")
		}
	}
	c.hasProblem("remove :ro from that mount")
	c.mustDocker("node1", "service", "rm", "reader")
}

// testMetadata sends no packet to a metadata service. It adds the lab's client to the compiled rules instead.
func testMetadata(c *cluster) {
	const service, rule = "169.254.169.254", "mesh.allow.to=any, 169.254.169.254"
	server, web, dns := c.addressesOf(lab.Client)[0], c.serveOutside("8099"), c.serveOutside("53")
	c.create("app", "--mode", "global", image)
	c.running("node1", "app", 2)
	repairs.Provoke(c.t, c.name)
	for _, node := range []string{"node1", "node2"} {
		tk := c.taskOf("app", node)
		trace := func(port string) result { return c.meshctl(node, "net", "trace", tk.ID, service+":"+port) }
		c.refused(trace("80"), rule)
		c.prints(trace("53"), "DNS and time are open")
		c.prints(c.on(node, "nft", "list", "set", "ip", "meshd_metadata", "services"), service)

		send := func(signal syscall.Signal) {
			if err := c.lab().Signal(c.t.Context(), node, lab.Meshd, signal); err != nil {
				c.t.Fatal(err)
			}
		}
		pid := fmt.Sprint(c.pid(tk))
		get := func(url string) result {
			return c.on(node, "nsenter", "-t", pid, "-n", c.bin+"/sample", "get", "-timeout", "2s", url)
		}
		c.eventually("the task reaches the client", func() error { return errors.Join(failure(get(web)), failure(get(dns))) })
		send(syscall.SIGSTOP) // it would repair the rules
		c.on(node, "nft", "add", "element", "ip", "meshd_metadata", "services", "{ "+server+" }")
		refused, open := get(web), get(dns)
		send(syscall.SIGCONT)
		c.refused(refused, "refused")
		if open.code != 0 {
			c.t.Errorf("the port of DNS is closed too: %v", open)
		}
	}
	c.prints(c.meshctl("node1", "net", "flows", "--denied"), "allow it with the label mesh.allow.to=any, "+server)

	c.mesh("node1", "service", "update", "--quiet", "--label-add", rule, "app")
	for _, node := range []string{"node1", "node2"} {
		c.prints(c.meshctl(node, "net", "trace", c.taskOf("app", node).ID, service+":80"), "and mesh.allow.to has it")
		c.prints(c.on(node, "nft", "list", "set", "ip", "meshd_metadata", "granted"), " . "+service)
	}
	c.mustDocker("node1", "service", "rm", "app")
}

// TestUpgradeClosesNothing upgrades release 0.7 behind a firewall that has no rule for its published ports.
func TestUpgradeClosesNothing(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := upEarlier(t, "e2eupopen", levelFourRelease, "--nodes", "1")
	c.script("node1", closedFirewall)
	old, added := c.address("node1")+":8080", c.address("node1")+":8081"
	c.create("old", "-p", "8080:8080", "-l", "mesh.http.host=admin.internal", "-l", "mesh.publsh=lo",
		"--mount", "type=bind,source=/var/run/docker.sock,target=/docker.sock,readonly", image)
	c.answers(old)
	calls := c.call("node1")
	since := calls.calm(time.Second)
	c.upgradeHeld("node1")
	c.hasProblem("without a rule: 8080/tcp of old")
	c.hasProblem("meshctl swarm update --metadata restricted")
	calls.none(since)

	c.mustDocker("node1", "service", "update", "-d", "--publish-add", "8081:8080", "old")
	c.eventually("the node serves the new port", func() error { return failure(c.on("node1", c.bin+"/sample", "get", "http://"+added+"/")) })
	c.isClosed(added)
	c.answers(old)
	c.mesh("node1", "swarm", "update", "--old-ports", "close", "--metadata", "restricted")
	c.isClosed(old)
	c.script("node1", "nft list table ip meshd_metadata")
}
