package e2e

import (
	"bufio"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// testForward reaches a task on a worker whose policy admits nobody, and then waits for its successor.
func testForward(t *testing.T, c *cluster) {
	c.service("private", 1, "--constraint", "node.hostname==node2", "--label", "mesh.allow.from=none")
	addr := c.forward("0:private.1:8080")
	get := func(field string) string {
		return c.must("sample", "get", "-timeout", "40s", "-field", field, "http://"+addr+"/")
	}
	if client := get("client"); strings.HasPrefix(client, "127.") {
		t.Errorf("the task sees the client %s, want an address that servers do not trust", client)
	}
	before := get("hostname")
	c.mustDocker("node2", "kill", before)
	if after := get("hostname"); after == before {
		t.Errorf("reached container %s again, want its successor", after)
	}
	c.refused(c.meshctl("node2", "forward", "0:private:8080"), "not a swarm manager")
}

// forward runs meshctl forward until the test ends, and returns its local address.
func (c *cluster) forward(spec string) string {
	t := c.t
	cmd := exec.CommandContext(t.Context(), filepath.Join(c.bin, "meshctl"), "--host", "unix://"+c.socket("node1"), "forward", spec)
	cmd.Stderr = t.Output()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(line)[1]
}
