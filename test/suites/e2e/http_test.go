package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/probe"
)

// TestHTTP reaches services by host name through every node. One node has no eBPF.
func TestHTTP(t *testing.T) {
	requireMachine(t)
	c := prepare(t, labname.Of("e2ehttp"))
	c.wrap(lab.Meshd)("node3", "--datapath=bridge")
	c.up("--nodes", "3", "--managers", "1")
	c.loadSample()
	nodes := []string{"node1", "node2", "node3"}
	t.Run("certificates", func(t *testing.T) { testHTTPS(t, c.sub(t), nodes) })
	t.Run("rules", func(t *testing.T) { testHTTPRules(t, c.sub(t)) })
	t.Run("expiry", func(t *testing.T) { testExpiry(t, c.sub(t)) })
	t.Run("binding", func(t *testing.T) { testBindingSecret(t, c.sub(t)) })
	t.Run("bad version", func(t *testing.T) { testBadVersion(t, c.sub(t)) })
	t.Run("broken versions", func(t *testing.T) { testBrokenVersions(t, c.sub(t)) })
	t.Run("no lost request", func(t *testing.T) { testHTTPChanges(t, c.sub(t), nodes) })
}

// testHTTPS serves a service that publishes no port. Its image names the port.
func testHTTPS(t *testing.T, c *cluster, nodes []string) {
	const host = "shop.example.com"
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "shop", "--replicas", "2", "--label", "mesh.http.host="+host, image)
	var root string
	c.eventually("the swarm has an authority", func() error {
		r := c.meshctl("node1", "http", "root")
		if r.code != 0 {
			return fmt.Errorf("%v", r)
		}
		root = temporary(t, r.out+"\n")
		return nil
	})
	curl := func(node, url string, more ...string) result {
		at := c.address(node)
		return c.outside(append([]string{"curl", "-sS", "-m", "5", "--cacert", root, "--resolve", host + ":443:" + at, "--resolve", host + ":80:" + at, url}, more...)...)
	}
	client := c.addressesOf(lab.Client)[0]
	for _, node := range nodes {
		c.eventually(node+" serves the host", func() error {
			if r := curl(node, "https://"+host+"/"); !strings.Contains(r.out, `"forwarded":"`+client+`"`) {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
		if r := curl(node, "http://"+host+"/x", "-o", "/dev/null", "-w", "%{http_code} %{redirect_url}"); r.out != "308 https://"+host+"/x" {
			t.Errorf("%s answers http with %v", node, r)
		}
	}
	c.eventually("the list has both tasks and the certificate", func() error {
		if r := c.meshctl("node2", "http", "ls", "--format", "{{.URL}} {{.Service}} {{.Tasks}} {{.Certificate}}"); r.out != host+" shop 2 ready" {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	if r := c.meshctl("node2", "http", "trace", "https://"+host+"/cart"); strings.Count(r.out, "shop.") < 2 {
		t.Errorf("http trace: %v", r)
	}
	c.refused(c.docker("node1", "service", "create", "-d", "--no-resolve-image", "--label", "mesh.http.host="+host, image), "routes to the older service shop")
	c.refused(c.docker("node1", "service", "create", "-d", "--no-resolve-image", "--label", "mesh.http.hots=x.example.com", image), "unknown label mesh.http.hots")
	c.mustDocker("node1", "service", "rm", "shop")
}

// testHTTPRules protects a service with a server on another node, and redirects on one address of a node only.
func testHTTPRules(t *testing.T, c *cluster) {
	create := func(name string, more ...string) {
		c.mustDocker("node1", append(append([]string{"service", "create", "-d", "-q", "--no-resolve-image", "--name", name, "-l", "mesh.http.tls=off"}, more...), image)...)
	}
	answers := func(node, host, status string) {
		c.eventually(node+" answers "+host+" with "+status, func() error {
			if r := c.outside("curl", "-sS", "-m", "5", "-o", "/dev/null", "-w", "%{http_code}", "-H", "Host: "+host, c.address(node)); r.out != status {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
	}
	create("login", "-l", "mesh.http.auth-server=/healthz", "--constraint", "node.hostname==node3")
	create("wiki", "-l", "mesh.http.host=wiki.example.com", "-l", "mesh.http.forward-auth=login")
	create("moved", "-l", "mesh.http.host=*", "-l", "mesh.http.redirect=http://wiki.example.com", "-l", "mesh.publish="+c.address("node2"), "--replicas", "0")
	answers("node2", "wiki.example.com", "200")
	answers("node2", "any.example.com", "302")
	answers("node1", "any.example.com", "404")
	if r := c.meshctl("node2", "http", "ls", "--format", "{{.Service}} {{.Rules}}"); r.out != "moved publish,redirect\nwiki forward-auth" {
		t.Errorf("http ls: %v", r)
	}
	if r := c.meshctl("node2", "http", "trace", "wiki.example.com"); !strings.Contains(r.out, "forward-auth /healthz of service login") {
		t.Errorf("http trace: %v", r)
	}
	c.mustDocker("node1", "service", "rm", "login")
	answers("node2", "wiki.example.com", "503")
	c.mustDocker("node1", "service", "rm", "wiki", "moved")
}

var (
	updates    = flag.Int("e2e.updates", inLongRun(2, 1), "number of rolling updates under requests through the proxy")
	scaleDowns = flag.Int("e2e.scaledowns", 1, "number of times that the service loses most of its tasks then")
)

// testHTTPChanges changes a service, drains a node, and restarts meshd and the proxy, while clients call over connections of all kinds.
func testHTTPChanges(t *testing.T, c *cluster, nodes []string) {
	var hosts []string
	for _, node := range nodes {
		hosts = append(hosts, c.address(node))
	}
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "site", "--replicas", "5", "--update-order", "start-first",
		"--update-parallelism", "2", "--update-monitor", "1ms", "--label", "mesh.http.host="+strings.Join(hosts, ","), "--label", "mesh.http.tls=off", image)
	c.running("node1", "site", 5)
	k := &calls{c: c}
	t.Cleanup(func() { k.stop() })
	for _, h := range hosts {
		for _, target := range []string{"http://" + h + ":80/", "h2c://" + h + ":80/", "ws://" + h + ":80"} {
			// On a busy machine an answer may take seconds. It is lost only if it does not come.
			s := probe.Spec{Node: lab.Client, Sample: filepath.Join(c.bin, "sample"), Target: target, Every: 50 * time.Millisecond, Timeout: 20 * time.Second}
			k.start(s)
			if strings.HasPrefix(target, "http:") {
				s.Hold = heldConnections
				k.start(s)
			}
		}
	}
	from := k.calm(time.Second)
	update := func(args ...string) {
		c.mustDocker("node1", append([]string{"service", "update", "-q", "--no-resolve-image"}, append(args, "site")...)...)
	}
	for range *updates {
		update("--force")
	}
	for range *scaleDowns {
		update("--replicas", "1")
		update("--replicas", "5")
	}
	c.mustDocker("node1", "node", "update", "--availability", "drain", "node2")
	c.running("node1", "site", 5)
	c.mustDocker("node1", "node", "update", "--availability", "active", "node2")
	for _, node := range nodes[1:] {
		c.signal(node, lab.Meshd, syscall.SIGTERM)
		c.must("meshctl", "lab", "start", "--name", c.name, node)
	}
	c.eventually("all nodes are ready", func() error { return readyNodes(c, "node1", len(nodes)) })
	old := c.replaceProxy("node3")
	update("--force") // ends the last WebSockets
	c.proxyEnds("node3", old)
	k.none(from)
}

// replaceProxy starts another HTTP proxy on a node, as an upgrade does, and returns the process of the old one. The old proxy exits when its
// connections have closed.
func (c *cluster) replaceProxy(node string) (old int) {
	c.t.Helper()
	old = c.proxyProcess(node)
	const dir = meshd.DefaultRunDir // each node has its own
	cmd := exec.Command("setsid", "--fork", filepath.Join(c.bin, "meshd-http"), "--socket", filepath.Join(dir, "http.sock"), "--storage", message.Socket(dir))
	if err := c.lab().Exec(node, cmd); err != nil {
		c.t.Fatal(err)
	}
	c.eventually("handover complete", func() error {
		if c.proxyProcess(node) == old {
			return fmt.Errorf("process %d still serves", old)
		}
		return nil
	})
	return old
}

func (c *cluster) proxyProcess(node string) int {
	c.t.Helper()
	var s routing.Status
	if err := json.Unmarshal([]byte(c.must("curl", "-sS", "--unix-socket", c.socket(node), "http://meshd/mesh/http")), &s); err != nil {
		c.t.Fatal(err)
	}
	return s.PID
}

func (c *cluster) proxyEnds(node string, old int) {
	c.t.Helper()
	c.eventually("the replaced proxy has ended", func() error {
		if r := c.on(node, "kill", "-0", strconv.Itoa(old)); r.code == 0 {
			return fmt.Errorf("process %d still runs", old)
		}
		return nil
	})
}
