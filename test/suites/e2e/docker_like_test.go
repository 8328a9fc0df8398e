package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// testNamesAsUnderDocker runs configurations that were written for Docker Swarm. node2 is a worker.
func testNamesAsUnderDocker(t *testing.T, c *cluster) {
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--attachable", "like")
	c.mustDocker("node1", "service", "create", "-d", "--no-resolve-image", "--name", "bridged", "--constraint", "node.hostname==node2", "--publish", "8181:8080",
		"--network", "bridge", "--network", "name=like,driver-opt=com.docker.network.endpoint.ifname=like0", "--dns-search", "corp.test", image)
	c.running("node1", "bridged", 1)
	from := c.tasks("node1", "bridged")[0]
	id := c.mustDocker("node2", "ps", "--no-trunc", "-q", "--filter", "name=bridged")
	c.eventually("the port of a task on the bridge answers at the other node", func() error {
		if r := c.outside("sample", "get", "-timeout", "2s", "-field", "hostname", "http://"+c.address("node1")+":8181/"); r.code != 0 || !strings.HasPrefix(id, r.out) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	c.reaches("node2", id, c.mustDocker("node2", "inspect", "-f", "{{.NetworkSettings.Networks.bridge.IPAddress}}", id))
	if r := c.in(from, "sample", "show", "/proc/net/dev"); !strings.Contains(r.out, "like0:") {
		t.Errorf("the task has no interface like0: %v", r)
	}

	if got := c.mustDocker("node2", "inspect", "-f", "{{range .Mounts}}{{.}}{{end}}{{with .HostConfig.Dns}}{{.}}{{end}}", id); got != "" {
		t.Errorf("the task has mounts or name servers: %s", got)
	}
	if r := c.in(from, "sample", "show", "/etc/resolv.conf"); !strings.Contains(r.out, "nameserver 127.0.0.11\n") || !strings.Contains(r.out, "search corp.test\n") {
		t.Errorf("resolv.conf is not the engine's: %v", r)
	}
	if r := c.in(from, "sample", "show", "/proc/mounts"); !strings.Contains(r.out, " /etc/resolv.conf ") || readOnlyResolvConf(r.out) {
		t.Errorf("resolv.conf cannot be written: %v", r)
	}
	c.gives(from, 1, "-type", "A", "-tcp", "tasks.bridged")

	late := c.mustDocker("node1", "create", "--name", "late", "--network", "like", image)
	c.mustDocker("node1", "network", "connect", "--alias", "db", "like", "late")
	c.mustDocker("node1", "start", "late")
	c.finds("node2", id, late, "db")

	const services = `{{range $name, $s := .Services}}{{$name}}={{$s.VIP}}{{$s.Ports}}{{range $s.Tasks}}{{.Name}}@{{.EndpointIP}}{{.Info}}{{end}} {{end}}{{.Peers}}`
	want := c.mustDocker("node1", "network", "inspect", "-v", "-f", services, "like")
	if got := c.mustDocker("node2", "network", "inspect", "-v", "-f", services, "like"); got != want || !strings.Contains(got, "bridged=") {
		t.Errorf("the worker shows %s, the manager %s", got, want)
	}

	dir := t.TempDir()
	steps := "FROM " + image + "\n" + `RUN ["sample", "get", "-timeout", "20s", "http://db:8080/"]` + "\n" + `RUN ["sample", "lookup", "extra"]` + "\n"
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(steps), 0o600); err != nil {
		t.Fatal(err)
	}
	r := c.runEnv("build", []string{"DOCKER_BUILDKIT=0"}, "docker", "-H", "unix://"+c.socket("node2"), "build", "--network", "like", "--add-host", "extra:192.0.2.77", dir)
	if r.code != 0 || !strings.Contains(r.out, "192.0.2.77") {
		t.Errorf("build on an overlay network: %v", r)
	}
	c.eventually("the build leaves no container", func() error {
		if left := c.mustDocker("node2", "ps", "-aq", "--filter", "label=mesh.helper"); left != "" {
			return fmt.Errorf("%s is left", left)
		}
		return nil
	})
	c.mustDocker("node1", "rm", "-f", "late")
	c.mustDocker("node1", "service", "rm", "bridged")
}

func readOnlyResolvConf(mounts string) bool {
	for line := range strings.Lines(mounts) {
		if f := strings.Fields(line); len(f) > 3 && f[1] == "/etc/resolv.conf" {
			return strings.HasPrefix(f[3], "ro")
		}
	}
	return false
}
