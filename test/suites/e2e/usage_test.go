package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/docker/go-units"

	"github.com/meshd/meshd/meshd/observe/usage"
)

// testUsage keeps a task on the worker at its processor limit, and compares meshd's figures with those of docker stats.
func testUsage(t *testing.T, c *cluster) {
	c.mustDocker("node1", "service", "create", "--name", "busy", "--constraint", "node.hostname==node2", "--limit-cpu", "0.2", "--limit-memory", "64M",
		"--no-healthcheck", "--entrypoint", "/bin/sample", "-d", image, "bench-serve")
	c.running("node1", "busy", 1)
	busy := c.taskOf("busy", "node2")
	container := busy.Name + "." + busy.ID
	c.eventually("the task listens", func() error {
		if r := c.in(busy, "sample", "bench-client", "-mode", "echo", "-for", "1ms", "127.0.0.1:7000"); r.code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	c.mustDocker("node2", "exec", "-d", container, "sample", "bench-client", "-mode", "echo", "-for", "1h", "127.0.0.1:7000")
	c.eventually("the figures agree with docker stats", func() error {
		var percent float64
		var size string
		text := c.mustDocker("node2", "stats", "--no-stream", "--format", "{{.CPUPerc}} {{.MemUsage}}", container)
		if _, err := fmt.Sscanf(text, "%f%% %s", &percent, &size); err != nil {
			return fmt.Errorf("%q: %w", text, err)
		}
		memory, _ := units.RAMInBytes(size)
		near := func(got, want float64) bool { return math.Abs(got-want) < want/5 }
		s := c.usageOf("busy")
		if percent < 5 || !near(100*s.CPU, percent) || !near(float64(s.Memory), float64(memory)) || len(s.History.CPU) == 0 {
			return fmt.Errorf("got %+v, want a history and %s", s, text)
		}
		return nil
	})
	labels := `{service="busy",task="` + busy.ID + `"}`
	if m := c.metrics("node2", "meshd_task_"); m["meshd_task_cpu_seconds_total"+labels] == 0 || m["meshd_task_memory_bytes"+labels] == 0 ||
		m["meshd_task_cpu_limit_cores"+labels] != 0.2 || m["meshd_task_memory_limit_bytes"+labels] != 64<<20 {
		t.Errorf("got the metrics %v, want usage and limits for %s", m, labels)
	}
	c.eventually("meshctl shows the task, and tasks from before a restart of meshd", func() error {
		r := c.meshctl("node1", "service", "stats", "--format", "{{.Name}} {{.Node}} {{.Tasks}} {{.MemLimit}}", "busy", "web")
		if r.code != 0 || !strings.Contains(r.out, "busy.1 node2 1 64MiB") || !strings.Contains(r.out, "web (all) 2 -") || strings.Contains(r.err, "partial") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	c.mustDocker("node1", "service", "scale", "-d", "busy=0")
	c.eventually("the service keeps the past of its task", func() error {
		s, m := c.usageOf("busy"), c.metrics("node2", "meshd_task_memory_bytes"+labels)
		if s.Measured > 0 || len(m) > 0 || len(s.History.Memory) == 0 || slices.Max(s.History.Memory) == 0 {
			return fmt.Errorf("got %+v and the metrics %v, want only a history", s, m)
		}
		return nil
	})
	c.mustDocker("node1", "service", "rm", "busy")
}

// usageOf returns the usage of a service with its history.
func (c *cluster) usageOf(service string) usage.Service {
	c.t.Helper()
	r := c.run(c.t, "usage", "curl", "-sS", "--unix-socket", c.socket("node1"), "http://meshd"+usage.Get.Path+"?history=1&service="+service)
	var report usage.Report
	if err := json.Unmarshal([]byte(r.out), &report); err != nil || len(report.Services) != 1 {
		c.t.Fatalf("usage of %s: %v: %v", service, err, r)
	}
	return report.Services[0]
}
