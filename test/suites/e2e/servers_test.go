package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/volumes/database"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

const (
	databaseImage = "apps/databases"
	secondServer  = "a second server would corrupt the data"
	redisCommand  = "exec redis-server --dir /data --appendonly yes --appendfsync always"
)

// mustMeshctl runs meshctl on the first node, and returns all its output.
func (c *cluster) mustMeshctl(args ...string) string {
	c.t.Helper()
	r := c.meshctl("node1", args...)
	if r.code != 0 {
		c.t.Fatal(r)
	}
	return r.String()
}

// createDatabase creates a service whose entrypoint notes in /data/starts whether another container had the directory.
func (c *cluster) createDatabase(name, mount, command string, flags ...string) {
	create := []string{"service", "create", "-d", "--no-resolve-image", "--init", "--restart-delay", "1s", "--name", name}
	c.mustMeshctl(slices.Concat(create, flags, []string{"--mount", mount + ",target=/data", databaseImage, "sh", "-c", command})...)
}

// taskPrints waits until a command in a task of a service has some output.
func (c *cluster) taskPrints(service, command, want string) {
	c.t.Helper()
	c.within(2*time.Minute, command+" prints "+want, func() error {
		if r := c.meshctl("node1", "service", "exec", service, "sh", "-c", command); strings.Join(strings.Fields(r.out), " ") != want {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
}

const listStarts = "while read state _; do echo $state; done </data/starts"

// obey waits for a problem with a text, and runs the first command of its advice on a node.
func (c *cluster) obey(node, text string) {
	c.t.Helper()
	var found []string
	c.within(2*time.Minute, "a problem says: "+text, func() error {
		r := c.meshctl("node1", "problem", "ls")
		if found = regexp.MustCompile(text + ".*\n +-> [^`\n]*`([^`]+)`").FindStringSubmatch(r.out); found == nil {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	c.must("meshctl", "lab", "exec", "--name", c.name, node, "--", "sh", "-c", "PATH="+c.bin+":$PATH; "+found[1])
}

// testOneServer tries to start a second Redis on a volume that two nodes share.
func testOneServer(c *cluster) {
	for _, node := range []string{"node1", "node2"} {
		c.mustDocker(node, "load", "-i", "../../../build/apps/databases.tar")
	}
	// The kernel ignores the type of a bind mount, so this needs no NFS server.
	nfs := "source=nas,volume-opt=type=nfs,volume-opt=o=bind,volume-opt=device=" + c.t.TempDir()
	c.createDatabase("kv", nfs, redisCommand, "--replicas", "2", "--constraint", "node.hostname!=node3", "--replicas-max-per-node", "1",
		"--update-order", "start-first", "--update-monitor", "1s")
	c.obey("node1", secondServer)
	c.taskPrints("kv", "redis-cli set k 1", "OK")
	c.mustMeshctl("service", "update", "-d", "--force", "kv")
	c.taskPrints("kv", "redis-cli get k; "+listStarts, "1 empty reused")
	c.mustMeshctl("service", "rm", "kv")
}

// TestOneServerOnANode tries to start a second server in several ways, and exports a busy database.
func TestOneServerOnANode(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := up(t, labname.Of("e2eservers"), "--nodes", "1", "--managers", "1")
	c.mustDocker("node1", "load", "-i", "../../../build/apps/databases.tar")
	c.mustDocker("node1", "run", "--rm", "-v", "pg:/data", databaseImage, "sh", "-c", "rm /data/starts; >/data/keep; chown postgres /data")
	const postgres = "[ -d /data/pg ] || initdb --no-sync -D /data/pg; exec postgres -D /data/pg -k /dev/shm"
	flags := []string{"--user", "postgres", "--env", "PGHOST=/dev/shm", "--stop-signal", "SIGINT"}
	c.createDatabase("pg", "source=pg", postgres, append(flags, "--replicas", "2")...)
	c.obey("node1", secondServer)
	c.taskPrints("pg", "pgbench --initialize --quiet && "+listStarts, "empty")

	c.mustMeshctl("service", "exec", "pg", "sh", "-c", "pgbench --time 600 >/dev/null 2>&1 &")
	c.taskPrints("pg", "psql -tc 'SELECT count(*) > 10 FROM pgbench_history'", "t")
	file := filepath.Join(t.TempDir(), "pg.tar")
	if out := c.mustMeshctl("volume", "export", "pg", "--output", file); strings.Contains(out, "inconsistent") {
		t.Errorf("the export warns: %s", out)
	}
	c.mustMeshctl("volume", "import", "copy", file)
	c.mustMeshctl("service", "update", "--update-monitor", "1s", "--mount-add", "source=copy,target=/data", "pg")
	c.taskPrints("pg", "psql -tc 'SELECT sum(delta) = (SELECT sum(abalance) FROM pgbench_accounts) FROM pgbench_history'", "t")
	if out := c.mustMeshctl("service", "rollback", "-d", "pg"); !strings.Contains(out, "away from its data in volume copy") {
		t.Errorf("the rollback does not name the data: %s", out)
	}

	c.createDatabase("kv", "source=kv", `eval "$START"`, "--env", "START="+redisCommand) // only the kernel shows what this starts
	c.taskPrints("kv", "redis-cli set k 1", "OK")
	c.mustMeshctl("service", "scale", "-d", "kv=2")
	c.eventually("the second replica waits", func() error {
		if r := c.meshctl("node1", "service", "ps", "--no-trunc", "kv"); !strings.Contains(r.out, secondServer) {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	c.meshctl("node1", "service", "exec", "kv.1", "redis-cli", "shutdown") // the waiting replica must not take its place
	c.taskPrints("kv.1", listStarts, "empty reused")
	c.obey("node1", "runs Redis")
	c.mustDocker("node1", "create", "--name", "template", databaseImage, "true")
	c.mustDocker("node1", "commit", "--change", "ENV REDIS_VERSION=7", "template", "apps/redis")
	c.mustDocker("node1", "rm", "--volumes", "template")
	c.mustMeshctl("service", "create", "-d", "--no-resolve-image", "--init", "--restart-delay", "1s", "--name", "pair", "--replicas", "2",
		"--mount", "source=pair,target=/data", "--env", "START="+redisCommand, "apps/redis", "sh", "-c", `sleep 3; eval "$START"`)
	c.obey("node1", "service pair .*"+secondServer)
	c.taskPrints("pair", listStarts, "empty")

	c.createDatabase("sidecar", "source=kv", "sleep 1d", "--replicas", "2", "--env", "REDIS_VERSION=7")
	c.within(database.Trial/2, "a variable of the service delays no replica", func() error {
		if out := c.mustMeshctl("service", "ls", "--filter", "name=sidecar"); !strings.Contains(out, "2/2") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	c.mustDocker("node1", "run", "-d", "--init", "--name", "stray", "-v", "kv:/data", databaseImage, "sleep", "1d")
	c.obey("node1", "container stray can write to volume kv")
	c.mustDocker("node1", "rm", "stray")
	c.mustMeshctl("service", "update", "-d", "--label-add", "mesh.volume=shared", "--replicas", "2", "kv")
	c.running("node1", "kv", 2)
}

// TestReturnToSnapshot gives a worker, and then the only manager, an earlier copy of its whole disk.
func TestReturnToSnapshot(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := up(t, labname.Of("e2esnapshot"), "--nodes", "2", "--managers", "1")
	c.must("meshctl", "lab", "load", "--name", c.name, "../../../build/apps/databases.tar")
	revert := func(node string, meanwhile func()) {
		disk, snapshot := filepath.Join("/var/lib/meshd-lab", c.name, node), filepath.Join(t.TempDir(), "disk")
		c.must("meshctl", "lab", "kill", "--name", c.name, node)
		c.must("cp", "-a", disk, snapshot)
		c.must("meshctl", "lab", "start", "--name", c.name, node)
		c.taskPrints("kv", "redis-cli set k new", "OK")
		meanwhile()
		c.must("meshctl", "lab", "kill", "--name", c.name, node)
		if err := os.RemoveAll(disk); err != nil {
			t.Fatal(err)
		}
		c.must("mv", snapshot, disk)
		c.must("meshctl", "lab", "start", "--name", c.name, node)
	}
	c.createDatabase("kv", "source=kv", redisCommand, "--constraint", "node.role==worker")
	c.taskPrints("kv", "redis-cli set k old", "OK")
	revert("node2", func() { c.mustMeshctl("service", "update", "--force", "kv") })
	c.obey("node1", "volume kv on node node2 has older data")
	c.taskPrints("kv", "redis-cli get k; "+listStarts, "old empty reused")

	c.mustMeshctl("service", "update", "--constraint-rm", "node.role==worker", "kv")
	c.mustMeshctl("volume", "move", "kv", "--to", "node1")
	revert("node1", func() { c.mustMeshctl("volume", "move", "kv", "--to", "node2") })
	c.obey("node1", "volume kv on node node1 has older data")
	c.taskPrints("kv", "redis-cli get k", "new")

	revert("node1", func() { c.mustMeshctl("service", "update", "--force", "kv") }) // only the worker's memory of the stamps shows this
	c.obey("node1", "volume kv on node node1 has older data")
	c.taskPrints("kv", "redis-cli get k", "new")
}
