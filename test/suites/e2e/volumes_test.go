package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// TestVolumes checks with real engines that tasks stay with their data, and that no two write to it. test/suites/databases does so
// with real databases.
func TestVolumes(t *testing.T) {
	requireMachine(t)
	disk := smallDisk(t)
	c := prepare(t, labname.Of("e2evolumes"))
	c.wrap(lab.Engine)("node3", "--data-root "+disk)
	c.up("--nodes", "3", "--managers", "1")
	c.loadSample()
	t.Run("export and import", func(t *testing.T) { testArchives(c.sub(t)) })
	t.Run("one writer in a directory", func(t *testing.T) { testOneWriter(c.sub(t)) })
	t.Run("tasks stay with their volume", func(t *testing.T) { testPinnedVolume(c.sub(t)) })
	c.mustDocker("node1", "node", "update", "--availability", "active", "node2")
	t.Run("move and drain", func(t *testing.T) { testMovedVolume(c.sub(t)) })
	t.Run("backup and restore", func(t *testing.T) { testVolumeBackup(c.sub(t)) })
	t.Run("one database server", func(t *testing.T) { testOneServer(c.sub(t)) })
	t.Run("changed options", func(t *testing.T) { testChangedVolumeOptions(c.sub(t)) })
	var plugins sync.WaitGroup // with t.Parallel, the lab would wait for other tests to end
	defer plugins.Wait()
	plugins.Go(func() { t.Run("plugins", func(t *testing.T) { testPlugins(c.sub(t)) }) })
	t.Run("full disk", func(t *testing.T) { testFullDisk(c.sub(t), disk) })
}

// createWriter creates a service that locks a file in its mount, and needs three seconds to stop.
func (c *cluster) createWriter(name, mount string, flags ...string) {
	args := []string{"service", "create", "-d", "--no-resolve-image", "--name", name, "--user", "0", "--stop-signal", "SIGCONT", "--stop-grace-period", "3s", "--mount", mount + ",target=/data"}
	c.mustDocker("node1", append(append(args, flags...), image, "sample", "lock", "/data/lock")...)
}

func (c *cluster) taskError(service, want string) {
	c.t.Helper()
	c.eventually(service+" says: "+want, func() error {
		if got := c.mustDocker("node1", "service", "ps", "--no-trunc", "--format", "{{.Error}}", service); !strings.Contains(got, want) {
			return fmt.Errorf("the errors are %q", got)
		}
		return nil
	})
}

func testOneWriter(c *cluster) {
	dir := c.t.TempDir()
	starts := func(n int) {
		c.t.Helper()
		c.eventually(fmt.Sprint(n, " tasks have started"), func() error {
			text, _ := os.ReadFile(filepath.Join(dir, "lock"))
			if strings.Contains(string(text), "overlap") {
				c.t.Fatalf("two tasks had the directory: %q", text)
			}
			if got := strings.Count(string(text), "start"); got != n {
				return fmt.Errorf("%d have", got)
			}
			return nil
		})
		c.running("node1", "files", 1)
	}
	create := func() {
		// Without the label, the leader would stop the old task first, and the node would have nothing to do.
		c.createWriter("files", "type=bind,source="+dir, "--update-order", "start-first", "--constraint", "node.hostname==node2",
			"--label", "mesh.volume=anywhere")
	}
	create()
	starts(1)
	c.mustDocker("node1", "service", "update", "-d", "--force", "files")
	c.taskError("files", "it still has directory "+dir)
	starts(2)

	c.mustDocker("node1", "service", "rm", "files")
	create()
	c.signal("node2", lab.Meshd, syscall.SIGKILL)
	c.must("meshctl", "lab", "start", "--name", c.name, "node2")
	starts(3)
	c.mustDocker("node1", "service", "rm", "files")
}

func testPinnedVolume(c *cluster) {
	volumes := func(want string) {
		c.t.Helper()
		c.eventually("the volumes are "+want, func() error {
			if got := c.meshctl("node1", "volume", "ls", "--all-nodes", "--format", "{{.Name}} {{.Node}} {{.Size}} [{{.Services}}] {{.Notes}};"); strings.Join(strings.Fields(got.out), " ") != want {
				return fmt.Errorf("they are %s", got)
			}
			return nil
		})
	}
	c.mustDocker("node2", "volume", "create", "data")
	c.mustDocker("node2", "volume", "create", "--opt", "type=nfs", "--opt", "device=:/export", "export")
	c.eventually("a volume on NFS is marked", func() error {
		if got := c.meshctl("node1", "volume", "ls", "--all-nodes"); !strings.Contains(got.out, "not on the node's disk") {
			return fmt.Errorf("the list is %s", got)
		}
		return nil
	})
	c.mustDocker("node2", "volume", "rm", "export")
	volumes("data node2 0B [] ;")
	c.createWriter("db", "source=data", "--constraint", "node.role==worker", "--label", "mesh.volume.move=false")
	c.running("node1", "db", 1)
	volumes("data node2 6B [db] ;")
	c.refused(c.meshctl("node1", "volume", "release", "--yes", "data"), "in use by db on node node2")

	before := c.tasks("node1", "db")[0]
	c.must("meshctl", "lab", "partition", "--name", c.name, "node2")
	c.taskError("db", "volume data is on node node2, which is down")
	c.must("meshctl", "lab", "heal", "--name", c.name)
	c.running("node1", "db", 1)
	if after := c.tasks("node1", "db")[0]; after != before {
		c.t.Errorf("after the partition %+v runs instead of %+v", after, before)
	}

	c.mustDocker("node1", "node", "update", "--availability", "drain", "node2")
	c.taskError("db", "whose availability is drain")
	c.running("node1", "db", 0) // the old task uses the volume until the leader has seen that its successor gets no node
	c.doctorSays("meshctl volume release data")
	c.refused(c.meshctl("node1", "volume", "release", "data"), "--yes")
	c.meshctl("node1", "volume", "release", "--yes", "data")
	volumes("data node2 6B [] released; other copy on node3; data node3 6B [db] other copy on node2;")

	c.mustDocker("node1", "service", "rm", "db")
	if r := c.meshctl("node1", "volume", "release", "data"); !strings.Contains(r.out, "OLD copy that you released on node2") {
		c.t.Errorf("a second release does not warn of the first copy: %s", r)
	}
	c.eventually("the volume can be removed", func() error {
		if r := c.docker("node2", "volume", "rm", "data"); r.code != 0 {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	volumes("data node3 6B [db] db was removed;")
}
