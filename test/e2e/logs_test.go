package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// testLogs reads the logs of tasks on all nodes through one manager, in one stream that includes new tasks. The sample writes to standard error.
func testLogs(t *testing.T, c *cluster) {
	const said = "sample 1 serves on"
	web := c.tasks("node1", "web")
	c.eventually("the log has lines of both tasks", func() error {
		r := c.docker("node1", "service", "logs", "--timestamps", "web")
		for _, tk := range web {
			if prefix := "." + tk.ID[:12] + "@" + tk.Node; r.code != 0 || strings.Count(r.err, prefix) != 1 || strings.Count(r.err, said) != len(web) {
				return fmt.Errorf("no line %s: %v", prefix, r)
			}
		}
		return nil
	})
	if r := c.docker("node1", "service", "logs", "--raw", web[1].ID); r.code != 0 || strings.Count(r.err, said) != 1 {
		t.Errorf("logs of one task: %v", r)
	}
	c.refused(c.docker("node1", "service", "logs", "nothing"), "no such task or service: nothing")

	out, err := os.Create(filepath.Join(t.TempDir(), "lines"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	follow := exec.Command("docker", "service", "logs", "--follow", "--tail", "0", "web")
	follow.Env = append(os.Environ(), "DOCKER_HOST=unix://"+c.socket("node1"))
	follow.Stdout, follow.Stderr = out, out
	if err := follow.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = follow.Process.Kill()
		_ = follow.Wait()
	}()
	// With --tail 0, the stream would skip the line of a task that starts before the request arrives.
	write := fmt.Sprintf("echo marker >/proc/%d/fd/2", c.pid(web[0]))
	c.eventually("the stream is open", func() error {
		r := c.on(web[0].Node, "sh", "-c", write)
		got, err := os.ReadFile(out.Name())
		if err == nil && !strings.Contains(string(got), "marker") {
			err = fmt.Errorf("got %q after %s: %v", got, write, r)
		}
		return err
	})
	c.mustDocker("node1", "service", "update", "--force", "--detach=false", "-q", "web")
	c.eventually("the stream has lines of new tasks", func() error {
		got, err := os.ReadFile(out.Name())
		if err == nil && strings.Count(string(got), said) != len(web) {
			err = fmt.Errorf("got %q", got)
		}
		return err
	})
	c.running("node1", "web", len(web))
}
