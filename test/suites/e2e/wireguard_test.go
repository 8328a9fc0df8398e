package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/probe"
)

var wireGuardNodes = []string{"node1", "node2"}

// TestClusterOnKernelsWireGuard is a cluster as most users have it: with default settings, and with WireGuard in the kernel. It is small,
// since it often runs on an emulated processor (make test-full STEP=wireguard).
func TestClusterOnKernelsWireGuard(t *testing.T) {
	need.Kernel(t, need.WireGuard)
	requireMachine(t)
	c := up(t, labname.Of("e2ekernelwg"), "--nodes", "2", "--managers", "1")
	c.loadSample()
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "net")
	// Each call crosses WireGuard, since the services are on different nodes.
	c.service("web", 1, "--network", "net", "--constraint", "node.hostname==node2", "--publish", "8080:8080", "--publish", "9000:9000/udp")
	c.service("caller", 1, "--network", "net", "--constraint", "node.hostname==node1")
	for _, step := range []struct {
		name string
		run  func(*testing.T, *cluster)
	}{
		{"devices", testKernelEncrypts},
		{"names", testNamesAcrossNodes},
		{"published port", testRoutingMesh},
		{"key rotation", testRotationLosesNoCall},
		{"restart of meshd", testRestartsLoseNoCall},
		{"devices afterwards", testKernelEncrypts},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, c.sub(t)) }) {
			return
		}
	}
}

func testKernelEncrypts(_ *testing.T, c *cluster) {
	for _, node := range wireGuardNodes {
		c.eventually(node+" encrypts", func() error { return c.encrypts(node) })
		c.script(node, "ip link show type wireguard | grep mesh-wg")
		c.script(node, "! ls /run/wireguard/mesh-wg*") // the socket of wireguard-go
	}
}

func testNamesAcrossNodes(t *testing.T, c *cluster) {
	caller, web := c.taskOf("caller", "node1"), c.taskOf("web", "node2")
	if got, want := c.gives(caller, 1, "tasks.web")[0], c.addrOn(web, "net"); got != want {
		t.Errorf("tasks.web is %s, want %s", got, want)
	}
	want := c.mustDocker(web.Node, "inspect", "--format", "{{.Config.Hostname}}", web.Name+"."+web.ID)
	for _, name := range []string{"web", "tasks.web"} {
		c.prints(c.in(caller, "sample", "get", "-field", "hostname", "http://"+name+":8080/"), want)
	}
}

// callAcrossNodes starts clients on node1, by name and through its published port, with new and with open connections.
func (c *cluster) callAcrossNodes() *calls {
	k := c.call()
	for _, s := range []probe.Spec{
		{Node: lab.Client, Sample: filepath.Join(c.bin, "sample"), Target: "http://" + c.address("node1") + ":8080/"},
		c.calling(c.taskOf("caller", "node1"), "web"),
	} {
		s.Every = 100 * time.Millisecond // each call takes long to emulate
		k.start(s)
	}
	return k.hold()
}

func testRotationLosesNoCall(_ *testing.T, c *cluster) {
	before := c.keyEpoch("node2")
	k, from := c.callAcrossNodes(), time.Now()
	c.eventually("a rotation starts", c.changeKeys)
	for _, node := range wireGuardNodes {
		c.eventually(node+" has only the device of the new key", func() error {
			if epoch := c.keyEpoch(node); epoch != before+1 {
				return fmt.Errorf("its newest key is of epoch %d, want %d", epoch, before+1)
			}
			if old := c.on(node, "ip", "link", "show", fmt.Sprint("mesh-wg", before%2)); old.code == 0 {
				return fmt.Errorf("it still has %s", old.out)
			}
			return nil
		})
	}
	k.callFor(2 * time.Second)
	k.none(from)
}

func testRestartsLoseNoCall(t *testing.T, c *cluster) {
	before := ids(c.tasks("node1", "web"))
	k, from := c.callAcrossNodes(), time.Now()
	for i, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		c.signal(wireGuardNodes[i], lab.Meshd, signal)
		k.callFor(2 * time.Second)
		c.must("meshctl", "lab", "start", "--name", c.name, wireGuardNodes[i])
		c.eventually("both nodes are ready", func() error { return readyNodes(c, "node1", 2) })
		k.callFor(2 * time.Second)
	}
	k.none(from)
	if after := ids(c.tasks("node1", "web")); !slices.Equal(before, after) {
		t.Errorf("the tasks have changed from %v to %v", before, after)
	}
}
