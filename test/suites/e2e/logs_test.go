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

// testKeptLogs reads the logs of a service whose containers are gone.
func testKeptLogs(t *testing.T, c *cluster) {
	c.mustDocker("node1", "service", "create", "--name", "past_web", "--label", "com.docker.stack.namespace=past", "--mode", "global", "-d", image)
	c.running("node1", "past_web", 2)
	var before result
	c.eventually("both tasks have logged", func() error {
		if before = c.docker("node1", "service", "logs", "-t", "past_web"); strings.Count(before.err, "serves on") != 2 {
			return fmt.Errorf("%v", before)
		}
		return nil
	})
	c.mustDocker("node1", "service", "rm", "past_web")
	c.eventually("the containers are gone", func() error {
		if left := c.mustDocker("node1", "ps", "-aqf", "name=past_") + c.mustDocker("node2", "ps", "-aqf", "name=past_"); left != "" {
			return fmt.Errorf("left: %s", left)
		}
		return nil
	})
	if r := c.meshctl("node1", "service", "logs", "-t", "--grep", "serves on", "past_web"); r.code != 0 || r.err != before.err {
		t.Errorf("got %v, want %v", r, before)
	}
	if r := c.meshctl("node1", "stack", "logs", "--since", "1d", "past"); r.code != 0 || strings.Count(r.out, "serves on") != 2 {
		t.Errorf("got %v, want a line of each task", r)
	}
}
