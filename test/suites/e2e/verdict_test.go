package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/probe"
)

// testBadVersion deploys a version that runs, but fails requests. They enter at a worker.
func testBadVersion(t *testing.T, c *cluster) {
	host := c.address("node2")
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "cart", "--replicas", "2", "--update-order", "start-first",
		"--update-delay", "1m", "--update-failure-action", "rollback", "--rollback-monitor", "1ms", "-l", "mesh.http.host="+host, "-l", "mesh.http.tls=off", image)
	defer c.mustDocker("node1", "service", "rm", "cart")
	c.running("node1", "cart", 2)
	c.eventually("the host is served", func() error {
		if r := c.outside("curl", "-fsS", "-m", "5", host); r.code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	k := &calls{c: c}
	defer k.stop()
	k.start(probe.Spec{Node: lab.Client, Sample: filepath.Join(c.bin, "sample"), Target: "http://" + host + ":80/?key=1", Every: 10 * time.Millisecond, Timeout: 20 * time.Second})

	r := c.meshctl("node1", "service", "update", "--quiet", "--no-resolve-image", "--env-add", "SAMPLE_ERRORS=40", "cart")
	c.refused(r, "update rolled back due to failed requests: new tasks failed")
	got := c.mustDocker("node1", "service", "inspect", "-f", "{{.UpdateStatus.Message}}", "cart")
	if t.Log(got); !strings.HasPrefix(got, "rollback completed") || !strings.HasSuffix(got, "(failing paths: /)") {
		t.Error("want a completed rollback, and the path without its query")
	}
}

// testBrokenVersions deploys them with default settings, while a client calls a published port.
func testBrokenVersions(t *testing.T, c *cluster) {
	c.mustDocker("node1", "service", "create", "-d", "-q", "--no-resolve-image", "--name", "till", "-p", "8091:8080", image)
	defer c.mustDocker("node1", "service", "rm", "till")
	c.running("node1", "till", 1)
	url := "http://" + c.address("node2") + ":8091/"
	served := func() error { return failure(c.outside("curl", "-fsS", "-m", "5", url)) }
	c.eventually("the port is served", served)
	k := &calls{c: c}
	defer k.stop()
	k.start(probe.Spec{
		Node: lab.Client, Sample: filepath.Join(c.bin, "sample"), Target: url, Every: 20 * time.Millisecond, Timeout: 20 * time.Second,
	})
	first := c.tasks("node1", "till")
	update := []string{"service", "update", "--quiet", "--no-resolve-image"}
	c.refused(c.meshctl("node1", append(update, "--env-add", "SAMPLE_ERRORS=100", "till")...), "rolled back due to failed requests")
	c.refused(c.docker("node1", append(update, "--args", "sample exit 1", "till")...), "update paused")
	c.eventually("the port is served", served)
	if now := c.tasks("node1", "till"); !slices.Equal(now, first) {
		t.Errorf("%v has replaced %v", now, first)
	}
}
