package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// smallDisk returns a directory with a file system of its own.
func smallDisk(t *testing.T) string {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=128m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// prints checks that the output of a command contains a text.
func (c *cluster) prints(r result, want string) {
	c.t.Helper()
	if !strings.Contains(r.out+r.err, want) {
		c.t.Errorf("want %q in %s", want, r)
	}
}

// runsOnlyOn waits for one running task on each of the nodes, and checks that there never was another.
func (c *cluster) runsOnlyOn(service string, nodes ...string) {
	c.t.Helper()
	c.running("node1", service, len(nodes))
	if got := c.mustDocker("node1", "service", "ps", "--format", "{{.Node}}", service); got != strings.Join(nodes, "\n") {
		c.t.Errorf("%s had tasks on %q, want %q", service, got, nodes)
	}
}

func testPlugins(c *cluster) {
	c.create("managed", "--replicas", "2", "--mount", "source=m,target=/data,volume-driver=test/dirs", image)
	c.create("logged", "--log-driver", "test/dirs:latest", image)
	c.create("legacy", "--mount", "source=disk,target=/bin,volume-driver=old", "--update-monitor", "100ms", image)
	c.taskError("managed", "missing plugin on 3 nodes: volume driver test/dirs")
	c.taskError("logged", "missing plugin on 3 nodes: log driver test/dirs:latest")
	c.taskError("legacy", "missing plugin on 3 nodes: volume driver old")

	c.mustDocker("node1", "run", "-d", "--network", "none", "--user", "0", "-v", "/run/docker/plugins:/plugins", "-v", "/run/old:/run/old",
		image, "sample", "plugin", "/plugins/old.sock", "/run/old")
	dir := c.t.TempDir()
	c.must("install", "-D", filepath.Join(c.bin, "sample"), filepath.Join(dir, "rootfs", "sample"))
	const config = `{"entrypoint": ["/sample", "plugin", "/run/docker/plugins/dirs.sock", "/volumes"], "propagatedMount": "/volumes",
		"interface": {"socket": "dirs.sock", "types": ["docker.volumedriver/1.0", "docker.logdriver/1.0"]}}`
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o644); err != nil {
		c.t.Fatal(err)
	}
	c.mustDocker("node2", "plugin", "create", "test/dirs", dir)
	c.mustDocker("node2", "plugin", "enable", "test/dirs")
	c.runsOnlyOn("managed", "node2", "node2")
	c.runsOnlyOn("logged", "node2")
	c.runsOnlyOn("legacy", "node1")
	c.mustDocker("node1", "service", "update", "-q", "--force", "legacy") // the new task must not mount the disk while the old one runs

	c.mustDocker("node1", "service", "rm", "managed", "logged", "legacy")
	c.eventually("the containers are removed", func() error {
		if got := c.mustDocker("node2", "ps", "-aq", "-f", "name=managed", "-f", "name=logged"); got != "" {
			return fmt.Errorf("node2 has %s", got)
		}
		return nil
	})
	c.mustDocker("node2", "plugin", "disable", "--force", "test/dirs")
	c.eventually("the disabled plugin is not listed", func() error {
		if got := c.mustDocker("node1", "node", "inspect", "-f", "{{.Description.Engine.Plugins}}", "node2"); strings.Contains(got, "test/dirs") {
			return fmt.Errorf("node2 has %s", got)
		}
		return nil
	})
}

// testFullDisk fills the disk of node3, which has the volume data.
func testFullDisk(c *cluster, disk string) {
	c.create("stays", "--constraint", "node.hostname==node3", image)
	c.running("node1", "stays", 1)
	filler := filepath.Join(disk, "filler")
	c.refused(c.runEnv("fill the disk", []string{"LC_ALL=C"}, "dd", "if=/dev/zero", "bs=1M", "count=128", "of="+filler), "No space left")
	c.eventually("the list of nodes shows the full disk", func() error {
		if r := c.meshctl("node1", "node", "ls"); !strings.Contains(r.out, "Ready (disk full)") {
			return fmt.Errorf("it is %s", r)
		}
		return nil
	})
	c.prints(c.docker("node1", "node", "ls", "--filter", "label=mesh.disk-full"), "node3")
	c.prints(c.docker("node1", "node", "inspect", "--pretty", "node3"), "full: the node gets no new tasks")
	c.mustDocker("node1", "service", "update", "-d", "--force", "stays")
	c.taskError("stays", "disk full")
	c.create("avoids", "--replicas", "2", "--constraint", "node.role==worker", image)
	c.create("global", "--mode", "global", "--constraint", "node.hostname==node3", image)
	c.create("db", "--mount", "source=data,target=/data", image)
	c.taskError("global", "no suitable node (disk full on 1 node)")
	c.taskError("db", "volume data is on node node3, which has no room: disk full")
	c.doctorSays("node node3 gets no new tasks: disk full")

	c.prints(c.docker("node3", "ps"), "stays.1") // the update waits, and the old task serves

	os.Remove(filler)
	c.runsOnlyOn("avoids", "node2", "node2")
	for _, service := range []string{"global", "db"} {
		c.runsOnlyOn(service, "node3")
	}
}

func testChangedVolumeOptions(c *cluster) {
	const mount = "source=scratch,target=/data,volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=size="
	c.create("options", "--constraint", "node.hostname==node1", "--mount", mount+"1m", image)
	c.running("node1", "options", 1)
	if r := c.docker("node1", "service", "update", "-d", "options"); r.err != "" {
		c.t.Errorf("want no warning for unchanged options: %s", r)
	}
	c.eventually("the node reports the volume", func() error {
		if r := c.meshctl("node1", "volume", "ls", "--all-nodes"); !strings.Contains(r.out, "scratch") {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	c.refused(c.docker("node1", "service", "update", "-d", "--mount-add", mount+"2m", "options"), "no effect on node1")
}
