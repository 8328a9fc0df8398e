package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// TestBundle plants a mark in all that is private, and collects bundles with and without a quorum.
func TestBundle(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2ebundle"), "--nodes", "2", "--managers", "2")
	c.loadSample()
	c.typed("echo MARK | docker secret create key -", "echo MARK | docker config create conf -", "docker swarm update --autolock",
		"docker network create -d overlay --label note=MARK --opt key=MARK inner",
		"meshctl notify add --wait 1s hook http://ann:MARK@127.0.0.1:9/MARK?key=MARK || meshctl notify ls | grep hook")
	c.create("sick", "--secret", "key", "--config", "conf", "-e", "VERSION=MARK", "-l", "note=MARK", "--container-label", "note=MARK",
		"-l", "mesh.http.host=sick.test", "-l", "mesh.http.tls=off", "-l", "mesh.http.request-header.X-Key=MARK", "--log-driver", "json-file",
		"--log-opt", "tag=MARK", "--mount", "type=bind,dst=/bin/sh,src="+filepath.Join(c.bin, "sample"), "--restart-condition", "none",
		"--health-cmd", "sample show /MARK", "--health-interval", "1s", "--health-retries", "1", image)
	c.create("mistyped", "--restart-condition", "none", image, "server --key MARK")
	c.psSays("sick", "MARK")
	c.psSays("mistyped", "MARK")
	c.prints(c.docker("node1", "service", "logs", "sick"), "MARK")
	private := []string{"MARK", "TUFSSw", "PRIVATE KEY", "SWMTKN", "SWMKEY"} // the second is the first in Base64

	collect := func(says string, want map[string]string) {
		dir := t.TempDir()
		file := filepath.Join(dir, "report.tar.gz")
		c.prints(c.meshctl("node1", "doctor", "--bundle", file), says)
		c.refused(c.meshctl("node1", "doctor", "--bundle", file), "exists")
		c.must("tar", "-xf", file, "-C", dir, "--strip-components=1")
		if r := c.run(t, "grep", "grep", "-rIE", strings.Join(private, "|"), dir); r.code != 1 {
			t.Errorf("the bundle has something private: %v", r)
		}
		for pattern, text := range want {
			found, _ := filepath.Glob(filepath.Join(dir, pattern))
			if data, err := os.ReadFile(strings.Join(found, "")); err != nil || !strings.Contains(string(data), text) {
				t.Errorf("%s lacks %q: %v\n%.2000s", pattern, text, err, data)
			}
		}
	}
	collect("Wrote", map[string]string{
		"cluster/services.json": "VERSION=(hidden)", "cluster/tasks.json": "unhealthy", "cluster/events.json": "mistyped",
		"cluster/doctor.json": "node2", "nodes/node2-*/meshd.log": "joined swarm", "nodes/node2-*/goroutines.txt": "meshd/dataplane",
		"nodes/node2-*/heap.pprof": "\x1f\x8b", "nodes/node2-*/info.json": "KernelVersion", "nodes/node2-*/data-plane.json": "Node",
	})
	if !long.Run() { // the doctor waits for the silent node
		return
	}
	c.must("meshctl", "lab", "kill", "--name", c.name, "node2")
	collect("Missing from node node2", map[string]string{
		"missing.txt": "node2", "cluster/problems.json": "no_leader", "cluster/services.json": "sick", "nodes/node1-*/meshd.log": "swarm created",
	})
}
